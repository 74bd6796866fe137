//! Runs the commands of the manual as a reader would: page by page, each page in a folder of its own.
//!
//! Each command in a block marked `sh` must end with the code in its comment `# exit code N`, else with 0. A block
//! that begins with a comment of a file name alone is written to that file.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use super::{pages, root};
use crate::docker::is_here;
use crate::stores::program;
use keyquake_test_support::{CommandOutput, Scene, binary};

/// Commands that are not run, and why.
const NOT_RUN: &[(&str, &str)] = &[
    (
        "cargo install --locked --path .",
        "the program is built already",
    ),
    (
        "cargo run --release -- run",
        "the program is built already, and `keyquake run` is run on other pages",
    ),
    ("./test", "this test is part of it"),
    ("keyquake crash-points rotate-storage", "takes some minutes"),
    (
        "keyquake gate gate.toml",
        "takes a minute; `gate` runs shorter ones",
    ),
    (
        "keyquake gate gate.toml --shard 3/8 --share /mnt/gates --job build-123",
        "needs that folder; `gate` splits one",
    ),
    (
        "keyquake merge /mnt/gates --job build-123",
        "needs that folder; `gate` merges one",
    ),
    (
        "keyquake findings pin F-3k9q issue-123.toml",
        "needs that finding; `replay_shards` keeps one",
    ),
    (
        "keyquake replay issue-123.toml --times 200 --shard 3/8 --share /mnt/replays --job issue-123",
        "needs that folder; `replay_shards` splits one",
    ),
    (
        "keyquake merge /mnt/replays --job issue-123",
        "needs that folder; `replay_shards` merges one",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 1/2 --share /mnt/nights",
        "takes the night; `many_machines` runs short ones",
    ),
    (
        "keyquake campaign nightly.toml --time 8h --shard 2/2 --share /mnt/nights",
        "takes the night; `many_machines` runs short ones",
    ),
    (
        "keyquake merge /mnt/nights --results merged",
        "needs that folder; `many_machines` merges one",
    ),
    (
        "keyquake run --groups 2 --workload append,bank --faults kill,operator --encryption storage",
        "takes half a minute; `groups` runs a shorter plan",
    ),
    (
        "keyquake gate keyquake/gate.toml",
        "needs a build of elastickv; `groups` reads the plans",
    ),
    ("sbatch slurm.sh", "needs Slurm"),
    (
        "keyquake merge share --results merged",
        "needs that job; `many_machines` merges one",
    ),
    (
        "keyquake serve --results merged",
        "does not end; `serve` asks for its pages",
    ),
    (
        "keyquake gate gate.toml --save-baseline",
        "the example names no baseline; `gate` writes one",
    ),
    (
        "keyquake run --plan docs/plans/whole-life.toml",
        "takes 42 s; `encrypted` runs it with --slow",
    ),
    (
        "keyquake campaign nightly.toml --time 8h",
        "takes the night; `campaign` runs a short one",
    ),
    ("keyquake serve", "does not end; `serve` asks for its pages"),
    (
        "keyquake findings show F-3k9q",
        "needs that finding; `campaign` shows one",
    ),
    (
        "keyquake findings show F-3k9q --markdown > issue.md",
        "needs that finding; `campaign` shows one",
    ),
    (
        "keyquake findings accept F-3k9q --because \"issue 123\" --until 2027-03-01",
        "needs that finding; `campaign` accepts one",
    ),
    (
        "keyquake replay F-3k9q --times 20",
        "needs that finding; `repeat` replays one",
    ),
    (
        "keyquake replay F-3k9q --exact",
        "needs that finding; `exact` replays one",
    ),
    (
        "keyquake run --plan plan.toml --exact 17",
        "needs that plan; `exact` runs one",
    ),
    (
        "keyquake look F-3k9q --at 4247ms",
        "needs that finding; `exact` looks into a run",
    ),
    (
        "echo 'nodes; grep -h leader logs/*' | keyquake look F-3k9q --at 4247ms",
        "needs that finding; `exact` looks into a run",
    ),
    (
        "keyquake replay F-3k9q --exact --from 3.9s --times 20",
        "needs that finding, and takes some minutes",
    ),
    (
        "keyquake shrink F-3k9q",
        "needs that finding; `repeat` shrinks one",
    ),
    (
        "keyquake bisect F-3k9q --binary 6a=./store-6a --binary 6b=./store-6b --binary head=./store",
        "needs that finding; `repeat` bisects one",
    ),
    (
        "keyquake bisect F-3k9q --mended --binary 3.5.0=./etcd-3.5.0 --binary 3.5.5=./etcd-3.5.5 --binary 3.7.4=./etcd-3.7.4",
        "needs that finding; `repeat` bisects one",
    ),
    (
        "keyquake bisect F-3k9q --good v1.2 --bad main --build 'git checkout -q {rev} && go build -o {out} .'",
        "needs the sources of a store",
    ),
    (
        "keyquake findings pin F-3k9q plans/issue-123.toml --on 6d --valid-from 6f",
        "needs that finding; `repeat` keeps one",
    ),
    (
        "keyquake replay plans/issue-123.toml --release 6f",
        "needs that plan; `repeat` replays one",
    ),
    (
        "keyquake matrix --clean",
        "takes the night; `matrix` runs a part",
    ),
    (
        "keyquake matrix --runs 1 --clean --out docs/matrix.md",
        "takes the night; `matrix` runs a part",
    ),
    (
        "scripts/peers.sh",
        "needs the other checkers, and a quarter of an hour",
    ),
    (
        "cargo fuzz run --fuzz-dir .fuzz TARGET .fuzz/corpus/TARGET .fuzz/seeds/TARGET",
        "needs cargo-fuzz, and does not end",
    ),
    (
        "keyquake run --system elastickv --binary ./elastickv --workload listing,queue",
        "needs a build of elastickv; `aws` runs these workloads on moto",
    ),
    (
        "keyquake run --system elastickv --binary ./elastickv --workload register,append,bank --protocol dynamo --cas",
        "needs a build of elastickv; `aws` runs these workloads on moto",
    ),
    (
        "docker build -t elastickv:head ./elastickv",
        "needs the sources of elastickv",
    ),
    (
        "keyquake run --system elastickv --runtime docker --image elastickv:head --time 60s",
        "needs that image; `docker` runs images",
    ),
    (
        "docker build -f docker/Dockerfile -t keyquake .",
        "builds the project again",
    ),
    (
        "KEYQUAKE_RESULTS=$PWD/results IMAGE=elastickv:head docker compose -f docker/compose.yaml run --rm keyquake",
        "needs both images",
    ),
    (
        "keyquake run --plan docs/plans/track-record/compacted.toml --binary ./elastickv",
        "needs a build with that bug; the next test reads the plan",
    ),
    (
        "keyquake run --plan docs/plans/real-disks.toml --binary ./elastickv",
        "takes 70 s, and needs a build of elastickv",
    ),
    (
        "cp -a --sparse=always results/runs/RUN copy",
        "needs that run",
    ),
    (
        "printf x | dd of=copy/nodes/n1/fsm.db/000015.sst bs=1 seek=166080 conv=notrunc",
        "needs that run",
    ),
    ("keyquake audit copy", "needs that run"),
];

/// Pages that are run at the same time. Their clusters mostly wait.
const SIDE_BY_SIDE: usize = 4;

/// A block of code on a page.
struct Block<'a> {
    language: &'a str,
    lines: Vec<&'a str>,
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let mut blocks: Vec<Block<'_>> = Vec::new();
    let mut is_open = false;
    for line in page.lines() {
        match line.strip_prefix("```") {
            Some(language) if !is_open => blocks.push(Block {
                language,
                lines: Vec::new(),
            }),
            Some(_) => {}
            None if is_open => blocks.last_mut().expect("a block").lines.push(line),
            None => continue,
        }
        is_open ^= line.starts_with("```");
    }
    blocks
}

/// A command on a page, and its exit code.
#[derive(Debug)]
struct Shown {
    text: String,
    code: i32,
}

/// The commands of a page, in order. A command may span several lines.
fn commands(page: &str) -> Vec<Shown> {
    let mut shown = Vec::new();
    for block in blocks(page).iter().filter(|block| block.language == "sh") {
        let mut text = String::new();
        let mut code = 0;
        for line in &block.lines {
            let (line, comment) = line.split_once(" # ").unwrap_or((line, ""));
            if let Some((_, number)) = comment.split_once("exit code ") {
                let digits = number.split(|letter: char| !letter.is_ascii_digit()).next();
                code = digits
                    .and_then(|digits| digits.parse().ok())
                    .expect("a code");
            }
            let continues = text.ends_with(' ');
            text += if continues {
                line.trim()
            } else {
                line.trim_end()
            };
            if let Some(begun) = text.strip_suffix('\\') {
                text = begun.trim_end().to_owned() + " ";
            } else if is_whole(&text) {
                shown.push(Shown {
                    text: std::mem::take(&mut text),
                    code: std::mem::take(&mut code),
                });
            } else {
                text.push('\n');
            }
        }
        assert_eq!(text, "", "a command without its end");
    }
    shown.retain(|command| !command.text.trim().is_empty());
    shown
}

fn is_whole(text: &str) -> bool {
    let parsed = Command::new("sh").args(["-n", "-c", text]).output();
    parsed.expect("a shell").status.success()
}

#[test]
fn commands_work() {
    let pages = Mutex::new(pages());
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..SIDE_BY_SIDE {
            scope.spawn(|| {
                loop {
                    let next = pages.lock().expect("no thread panicked").pop();
                    let Some((path, text)) = next else { break };
                    let said = follow(&text);
                    println!("{}:\n{}{}", path.display(), said.stdout, said.stderr);
                    if said.code != 0 {
                        let last = said.stdout.lines().rfind(|line| line.starts_with("$ "));
                        let line = format!("{}: {}", path.display(), last.unwrap_or_default());
                        failed.lock().expect("no thread panicked").push(line);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().expect("no thread panicked");
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Runs the commands of a page, up to the first with another exit code than the page says.
fn follow(page: &str) -> CommandOutput {
    let scene = Scene::new();
    let folder = scene.dir.path();
    for name in ["docs", "examples", "scripts"] {
        symlink(root().join(name), folder.join(name)).expect("a link");
    }
    for release in ["6a", "6b", "6e", "6f"] {
        let link = folder.join(format!("keyquake-node-{release}"));
        symlink(binary(), link).expect("a link");
    }
    for block in blocks(page) {
        let name = block.lines.first().and_then(|line| file_name(line));
        if let Some(name) = name {
            std::fs::write(folder.join(name), block.lines.join("\n") + "\n").expect("a file");
        }
    }
    // Ends the nodes that a page leaves running: they are in its process group.
    let mut script = "trap 'trap : TERM; kill 0; wait' EXIT\n".to_owned();
    let ports = free_ports();
    for Shown { text, code } in commands(page) {
        let quoted = text.replace('\'', "'\\''");
        let _ = writeln!(script, "printf '$ %s\\n' '{quoted}'");
        if let Some(why) = left_out(&text) {
            let _ = writeln!(script, "echo 'not run: {}'", why.replace('\'', "'\\''"));
            continue;
        }
        let text = shortened(&text, &ports);
        let _ = writeln!(
            script,
            "{text}\nended=$?; [ $ended = {code} ] || {{ echo \"exit code $ended, not {code}\"; exit 1; }}"
        );
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let bin = binary().parent().expect("the binary lies in a folder");
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &script])
        .env("PATH", format!("{}:{path}", bin.display()))
        // Files that a page installs for its user are removed with the folder.
        .env("HOME", folder)
        .env_remove("KEYQUAKE_RESULTS")
        .process_group(0)
        .current_dir(folder);
    CommandOutput::of(shell.output().expect("a shell"))
}

/// The file name in a line such as `# plan.toml`.
fn file_name(line: &str) -> Option<&str> {
    let name = line.trim_start_matches([';', '#']).strip_prefix(' ')?;
    let is_comment = line.starts_with([';', '#']);
    (is_comment && name.contains('.') && !name.contains([' ', '/'])).then_some(name)
}

/// Why a command can't be run on this machine, or is left out everywhere.
fn left_out(command: &str) -> Option<&'static str> {
    let named = NOT_RUN.iter().find(|(text, _)| *text == command);
    let lacks_docker = command.contains("--runtime docker") && !is_here();
    let browser = || {
        Command::new("chromium-headless-shell")
            .arg("--version")
            .output()
    };
    let lacks_browser = command.starts_with("chromium") && browser().is_err();
    let lacks_etcd = command.contains("etcd") && program("etcd", "etcd-server").is_none();
    match named {
        Some((_, why)) => Some(why),
        None if lacks_etcd => Some("etcd is not installed"),
        None if lacks_docker => Some("no Docker daemon is here"),
        None if lacks_browser => Some("chromium-headless-shell is not installed"),
        None => None,
    }
}

/// Under this seed, all faults that pages name come within the shortened time.
const SEED: &str = "1";

/// Adapts a command: less time, the reference store in place of others, and free ports.
fn shortened(command: &str, ports: &BTreeMap<&str, String>) -> String {
    // An operator's steps take longer than faults.
    let time = if command.contains("operator") {
        "14s"
    } else {
        "6s"
    };
    let mut words: Vec<&str> = command.split(' ').collect();
    let draws = command.contains("keyquake run") && !command.contains("--plan");
    match words.iter().position(|word| *word == "--time") {
        Some(at) => words[at + 1] = time,
        None if draws => {
            let at = words.iter().position(|word| *word == "run");
            let at = at.expect("`run` is a word") + 1;
            words.splice(at..at, ["--time", time]);
        }
        None => {}
    }
    if draws && command.contains("--system elastickv") {
        // The reference store stands in for elastickv, and lacks DynamoDB and streams.
        words.extend(["--protocol", "resp", "--workload", "register,append"]);
    }
    if draws && !words.contains(&"--seed") {
        // Within the shortened time, not every seed draws all named faults.
        words.extend(["--seed", SEED]);
    }
    let mut text = words.join(" ");
    text = text.replace("$(seq 1 50)", "1");
    text = text.replace("./elastickv-", "./keyquake-node-");
    text = text.replace("./elastickv", "./keyquake-node-6f");
    for (shown, free) in ports {
        text = text.replace(shown, free);
    }
    text
}

/// Free ports in place of those on the pages, without the last digit: ports 1 to 3 of each ten are free.
fn free_ports() -> BTreeMap<&'static str, String> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut free = (2000 + std::process::id() as u16 % 500..3200)
        .filter(|tens| (1..4).all(|digit| is_free(tens * 10 + digit)));
    let mut next = || free.next().expect("free ports").to_string();
    BTreeMap::from([("5005", next()), ("6379", next())])
}

#[test]
fn commands_that_are_not_run_stand_on_a_page() {
    let pages = pages();
    let shown: Vec<_> = pages.iter().flat_map(|(_, text)| commands(text)).collect();
    for (text, _) in NOT_RUN {
        let is_shown = shown.iter().any(|command| command.text == *text);
        assert!(is_shown, "no page shows `{text}`");
    }
    assert!(shown.len() >= 40, "{} commands are shown", shown.len());
}

/// Checks commands within sentences, comments and other files too.
#[test]
fn options_of_all_commands_are_known() {
    let scene = Scene::new();
    let mut helps = BTreeMap::new();
    let mut unknown = Vec::new();
    for (path, text) in pages() {
        for command in mentioned(&text) {
            let words: Vec<_> = command.split_whitespace().collect();
            let has_calls = ["admin", "findings"].contains(&words[0]);
            let is_call = has_calls && words.len() > 1 && !words[1].starts_with('-');
            let called = &words[..if is_call { 2 } else { 1 }];
            let help = helps.entry(called.join(" ")).or_insert_with(|| {
                let said = scene.say(&[called, &["--help"]].concat());
                (said.code == 0).then_some(said.stdout)
            });
            let is_known = |option: &&&str| {
                let name = option.split('=').next().unwrap_or_default();
                let ends = |rest: &str| {
                    !rest.starts_with(|next: char| next.is_alphanumeric() || next == '-')
                };
                let help = help.as_deref().unwrap_or_default();
                help.split(name).skip(1).any(ends)
            };
            let wrong = words.iter().filter(|word| word.starts_with("--"));
            if help.is_none() || !wrong.clone().all(|option| is_known(&option)) {
                unknown.push(format!("{}: keyquake {command}", path.display()));
            }
        }
    }
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
}

/// The text after the word `keyquake` in any code of a page.
fn mentioned(page: &str) -> Vec<String> {
    let mut code = commands(page)
        .into_iter()
        .map(|shown| shown.text)
        .collect::<Vec<_>>();
    for block in blocks(page).iter().filter(|block| block.language != "sh") {
        code.extend(block.lines.iter().map(|&line| line.to_owned()));
    }
    let mut is_open = false;
    for line in page.lines() {
        is_open ^= line.starts_with("```");
        if !is_open {
            code.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        }
    }
    let mut found = Vec::new();
    for line in code.iter().flat_map(|text| text.lines()) {
        for called in line.split("keyquake ").skip(1) {
            let ends = [" >", " 2>", " |", " &", "\"", ")", ";"];
            let end = ends.iter().filter_map(|end| called.find(end)).min();
            let called = called[..end.unwrap_or(called.len())].trim();
            let name = called.split(' ').next().unwrap_or_default();
            if !name.is_empty() && name.chars().all(|letter| letter.is_ascii_lowercase()) {
                found.push(called.to_owned());
            }
        }
    }
    found
}

/// Plans for real stores need builds that tests don't have. So each must be refused for the missing program only.
#[test]
fn plans_of_the_track_record_can_be_run() {
    let folder = root().join("docs/plans/track-record");
    for entry in std::fs::read_dir(folder).expect("the plans") {
        let path = entry.expect("an entry").path();
        let said = Scene::new().say(&["run", "--plan", path.to_str().expect("UTF-8")]);
        assert_eq!(said.code, 2);
        assert!(
            said.stderr.contains("pass --binary PATH"),
            "{}",
            said.stderr
        );
        assert!(is_named(&path), "the page names no {}", path.display());
    }
}

fn is_named(plan: &Path) -> bool {
    let page = std::fs::read_to_string(root().join("docs/track-record.md")).expect("the page");
    let name = plan
        .file_name()
        .and_then(|name| name.to_str())
        .expect("UTF-8");
    page.contains(&format!("(plans/track-record/{name})"))
}
