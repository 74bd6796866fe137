//! Runs the commands of the manual as a reader would: one test per page, each in a directory of its own.
//!
//! Each command in a block marked `sh` must exit with the code in its comment `# exit code N`, and otherwise with 0.
//! A block that starts with a comment containing only a file name is written to that file.

use std::fmt::Write;
use std::net::Ipv4Addr;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::process::Command;

use keyquake_test_support::manual::{NOT_RUN, Shown, blocks, commands, pages};
use keyquake_test_support::{
    ATTEMPTS, CommandOutput, INCONCLUSIVE, LoopbackSubnet, Scene, binary, retry, root,
};
use libtest_mimic::Trial;

/// Pairs of a command substring and the prerequisite that it implies. The prerequisite is added to the test's name, so
/// that `./test` can skip the test if it is missing.
const PREREQUISITES: [(&str, &str); 3] = [
    ("--runtime docker", "in_containers"),
    ("etcd", "etcd"),
    ("chromium", "browser"),
];

/// The exit code of a page's script when a command should have found a seeded bug but reported a valid run.
const MISSED_BUG: i32 = 10;

pub fn tests() -> Vec<Trial> {
    let mut tests = Vec::new();
    for (path, page) in pages() {
        let commands = runnable(&page);
        if commands.is_empty() {
            continue;
        }
        let mut name = "manual::".to_owned();
        let uses = |text| commands.iter().any(|command| command.text.contains(text));
        // A scenario cannot be shortened, and has live tests of its own.
        if uses("run --scenario") {
            name += "slow::";
        }
        for (text, prerequisite) in PREREQUISITES {
            if uses(text) {
                name += &format!("{prerequisite}::");
            }
        }
        tests.push(Trial::test(
            format!("{name}{}", path.display()),
            move || {
                assert_page_works(&page, &commands);
                Ok(())
            },
        ));
    }
    tests
}

fn runnable(page: &str) -> Vec<Shown> {
    let mut commands = commands(page);
    commands.retain(|command| !NOT_RUN.iter().any(|(text, _)| *text == command.text));
    commands
}

fn assert_page_works(page: &str, commands: &[Shown]) {
    // On a busy host, a shortened run may complete too few operations, so each retry extends the time of the command
    // that failed.
    let mut retried: Vec<String> = Vec::new();
    retry(ATTEMPTS, || {
        let output = follow(page, commands, &retried);
        println!("{}{}", output.stdout, output.stderr);
        let last = output
            .stdout
            .lines()
            .rfind(|line| line.starts_with("$ "))
            .unwrap_or_default();
        retried.extend(last.strip_prefix("$ ").map(str::to_owned));
        match output.code {
            0 => Ok(()),
            INCONCLUSIVE => Err(format!("inconclusive: {last}")),
            MISSED_BUG => Err(format!("missed the bug: {last}")),
            _ => panic!("unexpected exit code: {last}"),
        }
    });
}

/// Runs the commands of a page, and stops at the first one with an unexpected exit code.
fn follow(page: &str, commands: &[Shown], retried: &[String]) -> CommandOutput {
    let scene = Scene::new();
    let dir = scene.dir.path();
    for name in ["docs", "examples", "scripts"] {
        symlink(root().join(name), dir.join(name)).expect("a link");
    }
    for release in ["6a", "6b", "6e", "6f"] {
        symlink(binary(), dir.join(format!("keyquake-node-{release}"))).expect("a link");
    }
    for block in blocks(page) {
        if let Some(name) = block.lines.first().and_then(|line| file_name(line)) {
            std::fs::write(dir.join(name), block.lines.join("\n") + "\n").expect("a file");
        }
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let bin = binary().parent().expect("the binary is in a directory");
    let subnet = LoopbackSubnet::reserve();
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &script(commands, retried, subnet.ip(0))])
        .env("PATH", format!("{}:{path}", bin.display()))
        // Point `HOME` at the test directory, so that any per-user files that a page installs are removed with it.
        .env("HOME", dir)
        .env_remove("KEYQUAKE_RESULTS")
        .process_group(0)
        .current_dir(dir);
    CommandOutput::of(shell.output().expect("a shell"))
}

/// Returns a shell script that runs the commands. If one has an unexpected exit code, the script exits with
/// `INCONCLUSIVE` or `MISSED_BUG` if the page may be retried, and with 1 otherwise.
fn script(commands: &[Shown], retried: &[String], host: Ipv4Addr) -> String {
    // Kill the script's process group on exit, which includes any nodes that the page leaves running.
    let mut script = "trap 'trap : TERM; kill 0; wait' EXIT\n".to_owned();
    for Shown { text, code } in commands {
        let retries = retried.iter().filter(|command| *command == text).count();
        let quoted = text.replace('\'', "'\\''");
        let if_valid = if text.contains("--bug") {
            MISSED_BUG
        } else {
            1
        };
        let _ = writeln!(
            script,
            "printf '$ %s\\n' '{quoted}'
{}
status=$?
if [ $status != {code} ]; then
    echo \"exit code $status, expected {code}\"
    case $status in 0) exit {if_valid} ;; {INCONCLUSIVE}) exit {INCONCLUSIVE} ;; *) exit 1 ;; esac
fi",
            shortened(text, retries, host)
        );
    }
    script
}

/// Returns the file name from a line such as `# plan.toml`.
fn file_name(line: &str) -> Option<&str> {
    let name = line.trim_start_matches([';', '#']).strip_prefix(' ')?;
    let is_comment = line.starts_with([';', '#']);
    (is_comment && name.contains('.') && !name.contains([' ', '/'])).then_some(name)
}

/// With this seed, every fault that a page names fits into the shortened time.
const SEED: &str = "1";

/// Adapts a command to the test: a shorter run, the reference store instead of elastickv, and free ports.
fn shortened(command: &str, retries: usize, host: Ipv4Addr) -> String {
    // Operator steps take longer than faults.
    let seconds = if command.contains("operator") { 14 } else { 6 };
    let time = &*format!("{}s", seconds + 8 * retries);
    let mut args: Vec<&str> = command.split(' ').collect();
    let generates_plan = command.contains("keyquake run")
        && !command.contains("--plan")
        && !command.contains("--scenario");
    match args.iter().position(|arg| *arg == "--time") {
        // A dry run takes no time, and rejects a campaign that is too short for one trial.
        Some(_) if command.contains("--dry-run") => {}
        Some(at) => args[at + 1] = time,
        None if generates_plan => {
            let at = args
                .iter()
                .position(|arg| *arg == "run")
                .expect("`run` is a word")
                + 1;
            args.splice(at..at, ["--time", time]);
        }
        None => {}
    }
    if generates_plan && command.contains("--system elastickv") {
        // The reference store supports neither DynamoDB nor streams.
        args.extend(["--protocol", "resp", "--workload", "register,append"]);
    }
    if generates_plan && command.contains("etcd") && !args.contains(&"--faults") {
        // Debian's etcd has no pre-vote by default, so a partition sometimes causes a real outage.
        args.extend(["--faults", "kill"]);
    }
    if generates_plan && !args.contains(&"--seed") {
        // Fix the seed, because with some seeds the shortened run has no time for all of the requested faults.
        args.extend(["--seed", SEED]);
    }
    let mut text = args.join(" ");
    text = text.replace("$(seq 1 50)", "1");
    text = text.replace("./elastickv-", "./keyquake-node-");
    text = text.replace("./elastickv", "./keyquake-node-6f");
    // Give nodes that a page starts manually their own address, and ports below the ephemeral range.
    text = text.replace("127.0.0.1:5005", &format!("{host}:2005"));
    text.replace("127.0.0.1:6379", &format!("{host}:2379"))
}
