//! Runs the shell steps of the templates in `examples/ci` in a temporary Git repository. The store's source is a shell
//! script, which a stand-in for `go build` copies. `scripts/lint-ci-files.sh` checks the rest of each template.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use keyquake_test_support::{CommandOutput, Scene, binary, root};
use serde_json::Value;

const BROKEN_STORE: &str = "exit 1";
const WORKING_STORE: &str = r#"exec "$REAL_KEYQUAKE" node "$@""#;
const GO: &str = r#"
while [ $# -gt 0 ]; do
    case $1 in -C) cd "$2" ;; -o) output=$2 ;; esac
    shift
done
cp store "$output""#;

#[derive(Clone, Copy, Debug)]
enum Service {
    GitHub,
    GitLab,
    Jenkins,
}

const SERVICES: [Service; 3] = [Service::GitHub, Service::GitLab, Service::Jenkins];

impl Service {
    fn template(self) -> String {
        let name = match self {
            Service::GitHub => "github.yml",
            Service::GitLab => "gitlab.yml",
            Service::Jenkins => "Jenkinsfile",
        };
        fs::read_to_string(root().join("examples/ci").join(name)).expect("the template")
    }

    /// Returns the scripts that decide the job's result, and those that run after a failure.
    fn steps(self) -> (Vec<String>, Vec<String>) {
        let marker = match self {
            Service::GitHub => "if: failure()",
            Service::GitLab => "  after_script:",
            Service::Jenkins => "unsuccessful {",
        };
        let template = self.template();
        let (main, after) = template.split_at(template.find(marker).expect(marker));
        (self.scripts(main), self.scripts(after))
    }

    /// Extracts the scripts from part of a template. Each one runs in its own shell.
    fn scripts(self, text: &str) -> Vec<String> {
        match self {
            Service::GitHub => values(text, "run: "),
            Service::GitLab => ["script:", "after_script:"]
                .iter()
                .flat_map(|key| values(text, key))
                .map(|list| values(&list, "- ").join("\n"))
                .collect(),
            Service::Jenkins => {
                assert!(!text.contains('\\'), "Groovy would interpret backslashes");
                values(text, "sh ")
            }
        }
    }

    fn shell(self) -> &'static [&'static str] {
        match self {
            Service::GitHub => &["bash", "-ec"],
            Service::GitLab => &["bash", "-o", "pipefail", "-ec"],
            Service::Jenkins => &["sh", "-ec"],
        }
    }
}

/// Returns the value of each line that starts with `key`: the rest of the line, or the indented block below it.
fn values(text: &str, key: &str) -> Vec<String> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut found = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        match line.trim_start().strip_prefix(key) {
            Some("" | "|" | "'''") => {
                let is_nested = |next: &&str| next.is_empty() || indent(next) > indent(line);
                found.push(Vec::from_iter(lines.clone().take_while(is_nested)).join("\n"));
            }
            Some(value) => found.push(value.trim_matches('\'').to_owned()),
            None => {}
        }
    }
    found
}

/// A CI job and its checkout.
struct Job {
    service: Service,
    scene: Scene,
    env: Vec<(&'static str, String)>,
}

impl Job {
    /// Creates a repository with three commits and a release, `v1`.
    /// `keyquake` is the script that runs under that name.
    fn new(service: Service, keyquake: &str) -> Job {
        let job = Job {
            service,
            scene: Scene::new(),
            env: vec![("PREVIOUS_RELEASE", "v1".to_owned())],
        };
        fs::create_dir(job.path("")).expect("the checkout");
        fs::create_dir(job.path("../bin")).expect("a directory for the stand-ins");
        for (name, body) in [
            ("go", GO),
            ("cargo", ""),
            ("sudo", ""),
            ("keyquake", keyquake),
        ] {
            job.write_script(&format!("../bin/{name}"), body);
        }
        job.sh(
            "git init -qb main; git config user.name Test; git config user.email test@example.com",
        );
        for name in ["first", "second", "third"] {
            job.commit(name, WORKING_STORE);
        }
        job.sh("git tag v1 HEAD~2");
        job
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scene.dir.path().join("checkout").join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    fn write_script(&self, name: &str, body: &str) {
        fs::write(self.path(name), format!("#!/bin/sh -e\n{body}\n")).expect(name);
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).expect(name);
    }

    /// Commits a version of the store, whose last line names the commit.
    fn commit(&self, name: &str, store: &str) {
        self.write_script("store", &format!("{store}\n# {name}"));
        self.sh(&format!("git add store; git commit -qm {name}"));
    }

    fn execute(&self, script: &str) -> CommandOutput {
        let home = self.scene.dir.path();
        let path = std::env::var("PATH").expect("PATH");
        let shell = self.service.shell();
        let output = Command::new(shell[0])
            .args(&shell[1..])
            .arg(script)
            .current_dir(self.path(""))
            // The tests may themselves run on one of the services.
            .env_clear()
            .envs([
                ("HOME", home),
                ("TMPDIR", home),
                ("REAL_KEYQUAKE", binary()),
            ])
            .env("PATH", format!("{}/bin:{path}", home.display()))
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .envs([("KEYQUAKE", "unused"), ("KEYQUAKE_REV", "unused")])
            .envs(self.env.clone())
            .output();
        let output = CommandOutput::of(output.expect("the shell starts"));
        println!(
            "{:?}$ {script}\n{}{}",
            self.service, output.stdout, output.stderr
        );
        output
    }

    /// Runs a script that must succeed, and returns its output.
    fn sh(&self, script: &str) -> String {
        let output = self.execute(script);
        assert_eq!(output.code, 0);
        output.stdout.trim().to_owned()
    }

    /// Runs the template, and returns the job's exit code.
    fn run(&self) -> i32 {
        let (steps, after_failure) = self.service.steps();
        for step in steps {
            let output = self.execute(&step);
            if output.code != 0 {
                for step in after_failure {
                    self.sh(&step);
                }
                return output.code;
            }
        }
        0
    }

    #[track_caller]
    fn assert_built(&self, candidate: &str, previous: &str) {
        assert_eq!(
            self.sh("tail -qn1 new old"),
            format!("# {candidate}\n# {previous}")
        );
    }
}

/// Runs a template with the real gate. A dry run checks the template's command, and the gate then runs one short plan
/// instead of the suite, which would take minutes.
fn blocks_a_candidate_that_exits(service: Service) {
    let keyquake = r#"
        "$REAL_KEYQUAKE" "$@" --dry-run
        test "$1 $2 $3" = "gate --system elastickv"
        shift 3
        exec "$REAL_KEYQUAKE" gate ../gate.toml "$@" --json >report.json"#;
    let gate = r#"
        format = 1
        system = "elastickv"
        plan = [{ file = "plan.toml" }]"#;
    let plan = r#"
        format = 1
        seed = 1
        time = "1s"
        cluster = { system = "elastickv", nodes = 1 }
        workloads = [{ name = "register" }]"#;
    let job = Job::new(service, keyquake);
    job.scene.file("gate.toml", gate);
    job.scene.file("plan.toml", plan);
    job.commit("candidate", BROKEN_STORE);
    assert_eq!(job.run(), 1);
    job.assert_built("candidate", "first");

    let report: Value = serde_json::from_str(&job.read("report.json")).expect("the gate's report");
    assert_eq!(report["tested"]["candidate"], "./new (script)");
    assert_eq!(report["tested"]["previous"], "./old (script)");
    let plan = &report["plans"][0];
    assert_eq!(plan["result"], "regression", "{report}");
    assert_eq!(plan["candidate"]["valid"], 0, "{report}");
    assert!(plan["previous"]["valid"].as_u64() > Some(0), "{report}");
    assert!(job.read("results/runs/gate/junit.xml").contains("<failure"));
    let run = report["problems"][0]["run"]
        .as_str()
        .expect("a run of the candidate");
    job.sh(&format!(
        "tar -tf failed-runs.tar.gz results/runs/{run}/logs/n1.log"
    ));
    assert_eq!(
        job.sh("tar -tf failed-runs.tar.gz | grep -c /plan.toml"),
        "1"
    );
}

#[test]
fn github_blocks_a_candidate_that_exits() {
    blocks_a_candidate_that_exits(Service::GitHub);
}

#[test]
fn gitlab_blocks_a_candidate_that_exits() {
    blocks_a_candidate_that_exits(Service::GitLab);
}

#[test]
fn jenkins_blocks_a_candidate_that_exits() {
    blocks_a_candidate_that_exits(Service::Jenkins);
}

#[test]
fn a_job_succeeds_only_if_the_gate_does() {
    for service in SERVICES {
        let mut job = Job::new(
            service,
            r#"echo "$@" >>results/runs/.gate-cache/calls; exit "$CODE""#,
        );
        job.commit("candidate", WORKING_STORE);
        job.sh("mkdir -p results/runs/.gate-cache");
        for code in 0..4 {
            job.env.push(("CODE", code.to_string()));
            assert_eq!(job.run(), code);
            job.assert_built("candidate", "first");
        }
        // All four calls are listed only if reruns preserve the cache.
        assert_eq!(
            job.read("results/runs/.gate-cache/calls"),
            "gate --system elastickv --binary ./new --previous-binary ./old\n".repeat(4)
        );
    }
}

#[test]
fn a_nightly_job_records_the_previous_release_before_its_gate() {
    for service in SERVICES {
        let mut job = Job::new(service, r#"echo "$@" >>calls"#);
        job.env.push(("RECORD", "2h".to_owned()));
        assert_eq!(job.run(), 0);
        assert_eq!(
            job.read("calls"),
            "gate --system elastickv --binary ./old --record 2h\n\
             gate --system elastickv --binary ./new --previous-binary ./old\n"
        );
    }
}

#[test]
fn only_the_named_release_is_compared_with() {
    for service in SERVICES {
        let mut job = Job::new(service, "");
        job.sh("git tag v2-rc1 HEAD^; git tag v2");
        assert_eq!(job.run(), 0);
        job.assert_built("third", "first");

        // The binary from the last run must not stand in for a commit that doesn't exist.
        for missing in ["no-such-commit", ""] {
            job.env.push(("PREVIOUS_RELEASE", missing.to_owned()));
            assert_ne!(job.run(), 0);
        }
    }
}

#[test]
fn each_template_lists_the_kms_server() {
    for service in SERVICES {
        assert!(service.template().contains("`vault`"), "{service:?}");
    }
}
