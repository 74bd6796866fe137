//! The table of conditions that occur on CI hosts, or in which stores may differ. None of them may cause a finding.

use std::fs;
use std::process::Command;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use keyquake_nemesis::RESTART;
use keyquake_plan::Plan;
use keyquake_test_support::{CommandOutput, binary, leftovers};

use crate::run::{Finding, parse_findings, scene};
use crate::store::Store;
use crate::table::{known_findings, name, restarts};

/// Runs keyquake in a mount namespace, and calls the functions that a condition defines.
const SCRIPT: &str = r#"
keyquake=$0
before
"$keyquake" run --binary ./store "$@" >log 2>&1 &
run=$!
while kill -0 $run && ! grep -q op/s log; do sleep 0.1; done
during
wait $run
echo $? >code
cat log >&2
after >&2
"$keyquake" findings --json
"#;

/// elastickv's followers reject scripts, which is an outage of its own.
const NO_SCRIPTS: &str = "--workload=register,append,deletion";

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Condition {
    /// Another job fills the disk of the results.
    DiskFills,
    /// A rebuild removes the binary, and then writes a broken one.
    BinaryIsReplaced,
    /// An upload step makes all files readable, during the run and before they are checked again.
    PermissionsChange,
    /// The job is killed, and the next one checks its run.
    KeyquakeIsKilled,
    /// The job is canceled.
    KeyquakeIsTerminated,
    /// Another job removes everything from the host's temporary directory.
    TemporaryFilesVanish,
    /// The soft limit on open files is low.
    FewOpenFiles,
    /// The store exits with code 143 after SIGTERM, as a JVM does.
    #[value(name = "exits-with-143")]
    ExitsWith143,
    /// The store does not implement `XADD`.
    LacksCommand,
}

impl Condition {
    pub fn applies_to(self, store: Store) -> bool {
        // Redis's replicas serve stale reads, and only it has optional commands.
        (self == Self::LacksCommand) == (store == Store::Redis)
    }

    pub fn is_slow(self, store: Store) -> bool {
        self != Self::DiskFills || store != Store::Etcd
    }

    /// Returns the shell commands to run before, during and after the run, and the allowed exit codes.
    fn row(self, store: Store) -> ([&'static str; 3], &'static [i32]) {
        match self {
            Self::DiskFills => (
                [
                    "mkdir runs; mount -t tmpfs -o size=1g tmpfs runs",
                    "fallocate --length $(df --output=avail -B1 runs | awk 'END { print $1 - 2^25 }') runs/other; \
                     cat /dev/zero >>runs/other",
                    "rm runs/other",
                ],
                &[4],
            ),
            Self::BinaryIsReplaced => (
                [":", "rm store; sleep 3; cp /bin/false store", ":"],
                // This build of Vault loads libraries relative to its path, so keyquake cannot run a copy.
                if store == Store::Vault {
                    &[0, 3, 4]
                } else {
                    &[0, 3]
                },
            ),
            Self::PermissionsChange => (
                [
                    ":",
                    "chmod -R a+rX runs",
                    r#"chmod -R a+rX runs; "$keyquake" check --save runs/2*"#,
                ],
                // Only a key file has permissions that this changes.
                if self.options(store).is_empty() {
                    &[0, 3]
                } else {
                    &[4]
                },
            ),
            Self::KeyquakeIsKilled => (
                [
                    ":",
                    "kill -KILL $run",
                    r#""$keyquake" heal; "$keyquake" check --save runs/2*"#,
                ],
                &[137],
            ),
            Self::KeyquakeIsTerminated => ([":", "kill $run", ":"], &[3]),
            Self::TemporaryFilesVanish => (
                [
                    "mkdir tmp; export TMPDIR=$PWD/tmp",
                    "rm -rf tmp/* tmp/.[!.]*",
                    ":",
                ],
                &[0, 3],
            ),
            Self::FewOpenFiles => (["ulimit -Sn 100", ":", ":"], &[0, 3]),
            Self::ExitsWith143 => (
                [
                    r#"mv store real; printf '#!/bin/sh\ntrap "wait; exit 143" TERM\n"%s" "$@" &\nwait $!\n' "$PWD/real" >store; chmod +x store"#,
                    ":",
                    ":",
                ],
                &[0, 3],
            ),
            Self::LacksCommand => (
                [
                    r#"mv store redis-server; printf '#!/bin/sh\nexec "%s" "$@" --rename-command XADD ""\n' "$PWD/redis-server" >store; chmod +x store"#,
                    ":",
                    ":",
                ],
                &[3],
            ),
        }
    }

    fn options(self, store: Store) -> &'static [&'static str] {
        match (self, store) {
            (Self::LacksCommand, _) => {
                &["--nodes=1", "--faults=none", "--workload=register,stream"]
            }
            (Self::PermissionsChange, Store::Reference) => &["--encryption=raft"],
            (Self::PermissionsChange, Store::Elastickv) => &["--encryption=raft", NO_SCRIPTS],
            (_, Store::Elastickv) => &[NO_SCRIPTS],
            _ => &[],
        }
    }

    fn can_occur_in(self, plan: &Plan) -> bool {
        match self {
            Self::ExitsWith143 => plan.faults.iter().any(|fault| *fault.kind == RESTART),
            Self::BinaryIsReplaced => plan.faults.iter().any(restarts),
            _ => true,
        }
    }
}

pub fn check(store: Store, condition: Condition) -> anyhow::Result<()> {
    let scene = scene(&format!("{}-{}", name(store), name(condition)))?;
    let dir = scene.dir.path();
    let options_of = |seed| {
        let own = condition
            .options(store)
            .iter()
            .map(|&option| option.to_owned());
        Vec::from_iter(own.chain([
            format!("--system={}", name(store)),
            format!("--seed={seed}"),
        ]))
    };
    let is_suitable = |options: &Vec<String>| {
        let output = scene
            .keyquake(&["plan"])
            .args(options)
            .output()
            .expect("keyquake starts");
        Plan::parse(&CommandOutput::of(output).stdout)
            .is_ok_and(|plan| condition.can_occur_in(&plan))
    };
    let options = (1..100)
        .map(options_of)
        .find(is_suitable)
        .context("no seed has a suitable plan")?;
    fs::copy(store.binary()?, dir.join("store"))?;

    let ([before, during, after], codes) = condition.row(store);
    let script = format!(
        "before() {{ {before}; }}\nduring() {{ {during}; }}\nafter() {{ {after}; }}{SCRIPT}"
    );
    let mut command = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command
        .args(["--mount", "sh", "-c", &script])
        .arg(binary())
        .args(options);
    let keyquake = scene.keyquake(&[]);
    let variables = keyquake
        .get_envs()
        .filter_map(|(name, value)| Some((name, value?)));
    let output = CommandOutput::of(command.envs(variables).current_dir(dir).output()?);

    let findings = parse_findings(output.stdout.as_bytes()).context(output.stderr.clone())?;
    // elastickv's clients see its own bugs in most runs. A host causes exits, outages and exposed keys.
    let is_own_bug = |finding: &&Finding| {
        known_findings(store).contains(&finding.id.as_str())
            || store == Store::Elastickv
                && !matches!(&*finding.severity, "availability" | "exposure")
    };
    let false_alarms = Vec::from_iter(
        findings
            .iter()
            .filter(|one| !is_own_bug(one))
            .map(ToString::to_string),
    );
    ensure!(
        false_alarms.is_empty(),
        "{false_alarms:#?}\n{}",
        output.stderr
    );
    let code: i32 = fs::read_to_string(dir.join("code"))?.trim().parse()?;
    ensure!(
        codes.contains(&code) || code == 1 && !findings.is_empty(),
        "exit code {code}\n{}",
        output.stderr
    );
    let left = leftovers(dir);
    ensure!(left.is_empty(), "the run left processes: {left:?}");
    Ok(())
}
