//! Common mistakes in files and arguments, in each command and file format in which they can occur.

use std::env::consts::ARCH;
use std::fs;

use keyquake_campaigns::findings::known::KnownFindings;
use keyquake_test_support::{CommandOutput, Scene, run_dirs};

const PLAN: &str = "format = 1\nseed = 1\ntime = '9s'\nworkloads = [{ name = 'register' }]
faults = [{ at = '1s', for = '2s', fault = 'kill', target = 'leader' }]
cluster = { system = 'redis', nodes = 3, network = 'loopback' }
must = { show = 'F-7a2c' }\n";
const CAMPAIGN: &str = "format = 1\nsystem = 'redis'\ntime = '9s'\nkeep = '1.5GB'
combine = { faults = ['kill'] }\n[gate]\nrandom = 1\n";
const STORE: &str = "# Not {data_dir}.\nformat = 1\nname = 'notes'\nports = ['client']\nclients = { speaks = 'redis' }
start = { program = './server', command = ['{binary}', '{data}'] }\n";
const KNOWN: &str = "format = 1\n[[finding]]\nid = 'F-7a2c'\nbecause = 'x'\n";
const MACH_O: &[u8] = b"\xcf\xfa\xed\xfe\x0c\0\0\x01";

/// Runs a command line, asserts its exit code and part of its output, and returns all output.
#[track_caller]
fn expect(scene: &Scene, line: &str, code: i32, part: &str) -> String {
    let mut command = scene.keyquake(&Vec::from_iter(line.split(' ')));
    command
        .env("HOME", scene.dir.path().join("user"))
        .env_remove("KEYQUAKE_RESULTS");
    let output = CommandOutput::capture(command);
    let text = output.stdout + &output.stderr;
    assert_eq!(output.code, code, "{line}");
    assert!(text.contains(part), "{line} must print {part:?}");
    text
}

#[test]
fn every_command_rejects_a_binary_that_cannot_run() {
    let scene = Scene::new();
    scene.file("plan.toml", PLAN);
    scene.file("night.toml", CAMPAIGN);
    scene.executable("good", "exit 1\n");
    scene.executable("mac", MACH_O);
    scene.file("artifact", "#!/bin/sh\n");
    let platforms = format!("macOS aarch64, but this host is Linux {ARCH}");
    for (binary, reason) in [("mac", platforms.as_str()), ("artifact", "chmod +x")] {
        for command in [
            "run --plan plan.toml --binary",
            "replay plan.toml --binary",
            "shrink plan.toml --binary",
            "bisect plan.toml --binary good --binary",
            "crash-points bootstrap --system elastickv --binary",
            "store check redis --binary",
            "campaign night.toml --binary",
            "campaign night.toml --dry-run --binary",
            "gate night.toml --binary",
            "gate night.toml --dry-run --binary",
            "gate night.toml --binary good --previous-binary",
            "gate night.toml --dry-run --binary good --previous-binary",
        ] {
            expect(&scene, &format!("{command} {binary}"), 2, reason);
        }
    }
    assert!(run_dirs(&scene.dir.path().join("results/runs")).is_empty());
}

#[test]
fn explains_why_the_program_of_a_store_file_cannot_run() {
    let scene = Scene::new();
    fs::create_dir(scene.dir.path().join("store")).expect("a directory");
    scene.file("store/notes.toml", STORE);
    let run = "run --system store/notes.toml --faults none --network loopback";
    expect(&scene, run, 2, "store/./server: No such file");
    let (mut foreign, mut without_loader) = [(); 2].map(|()| fs::read("/bin/true").unwrap()).into();
    // No emulator on the host accepts a 64-bit binary for 32-bit ARM.
    foreign[18] = 40;
    let loader = memchr::memmem::find(&without_loader, b"/ld-").unwrap();
    without_loader[loader..][..6].copy_from_slice(b"/none\0");
    for (content, reason) in [
        (&foreign[..], "built for Linux arm, but"),
        (&without_loader, "/none\" does not exist"),
        (b"\x1f\x8b\x08\0", "may be an archive"),
        (b"#!/bin/sh\r\n", "interpreter \"/bin/sh\\r\""),
        (b"", "it is empty"),
    ] {
        scene.executable("store/server", content);
        expect(&scene, run, 2, reason);
    }
    // The format is irrelevant if another program runs the binary.
    scene.file(
        "store/notes.toml",
        STORE.replace("['{binary}'", "['/bin/false', '{binary}'"),
    );
    expect(&scene, run, 4, "during startup");
}

#[test]
fn a_node_that_cannot_be_executed_leaves_nothing_to_heal() {
    let scene = Scene::new();
    scene.executable("server", "#!/bin/sh\n");
    scene.file("notes.toml", STORE.replace("{binary}", "/no/launcher"));
    let run = "run --system notes.toml --binary server --nodes 7 --faults none --network loopback";
    expect(&scene, run, 4, "/no/launcher");
    expect(&scene, "heal", 0, "nothing to heal");
}

#[test]
fn rejects_a_trial_that_exceeds_the_time_limit() {
    let scene = Scene::new();
    scene.file("night.toml", CAMPAIGN.replace("9s", "8h"));
    expect(&scene, "campaign night.toml --dry-run", 2, "--time 1h");
    expect(&scene, "gate night.toml --dry-run", 2, "`limit` of 30m");
    scene.file("plan.toml", PLAN.replace("9s", "8h"));
    scene.file(
        "night.toml",
        format!("{CAMPAIGN}[[plan]]\nfile = 'plan.toml'"),
    );
    expect(
        &scene,
        "campaign night.toml --dry-run",
        0,
        "too short for the plan",
    );
}

#[test]
fn distinguishes_misspelled_placeholders_from_literal_braces() {
    let scene = Scene::new();
    let plan = "plan --system notes.toml --seed 1";
    for (argument, code, part) in [
        (
            "--data_dir={data_dir}",
            2,
            "line 6: unknown placeholder {data_dir}",
        ),
        ("{IP}", 2, "did you mean `{ip}`?"),
        ("{nodeId}", 2, "did you mean `{id}`?"),
        ("{n1.client_port}", 2, "did you mean `{n1.client}`?"),
        ("{user_id}", 0, "warning: store notes: unknown placeholder"),
        ("status | jq {ID}", 0, "warning"),
    ] {
        scene.file("notes.toml", STORE.replace("{data}", argument));
        expect(&scene, plan, code, part);
    }
    for literal in ["${DATA_DIR}", "%{http_code}", "IP = 1; print(f\"{IP}\")"] {
        scene.file("notes.toml", STORE.replace("{data}", literal));
        assert!(!expect(&scene, plan, 0, literal).contains("warning"));
    }
    scene.file("notes.toml", format!("{STORE}encryption.text = '{{key}}'"));
    expect(&scene, plan, 0, "the nodes receive no key");
}

#[test]
fn envelopes_must_read_the_copy_except_in_a_stored_plan() {
    let scene = Scene::new();
    let store = format!("{STORE}encryption.envelopes = ['list', '{{copy}}']");
    scene.file("notes.toml", store.replace("{copy}", "{data}"));
    expect(&scene, "plan --system notes.toml", 2, "must read {copy}");
    scene.file("notes.toml", store);
    let stored = scene
        .run(&["plan", "--system", "notes.toml"])
        .stdout
        .replace("{copy}", "{data_dir}");
    let plan = keyquake_plan::Plan::parse(&stored).expect("a plan");
    assert_eq!(plan.cluster.system.warnings().len(), 2);
}

#[test]
fn suggests_only_valid_corrections() {
    let scene = Scene::new();
    let plan = ("run --plan", PLAN);
    let campaign = ("campaign --dry-run", CAMPAIGN);
    let store = ("plan --system", STORE);
    let known = ("findings --known", KNOWN);
    for ((command, text), right, wrong, ending) in [
        (campaign, "redis", "elastikv", "mean `elastickv`?"),
        (campaign, "redis", "zookeeper", "a store file"),
        (campaign, "'9s'", "30", "as in \"30s\""),
        (campaign, "'9s'", "30s", "as in \"30s\""),
        (campaign, "'1.5GB'", "20", "as in \"20GB\""),
        (campaign, "['kill']", "'kill'", "as in ['kill']"),
        (plan, "'2s'", "2.5", "as in \"2.5s\""),
        (plan, "kill", "kil", "mean `kill`?"),
        (plan, "leader", "laeder", "mean `leader`?"),
        (plan, "leader", "kil", "n2\"])"),
        (store, "ports", "prots", "mean `ports`?"),
        (store, "redis", "reddis", "mean `redis`?"),
        (known, "because", "reason", "`until`"),
    ] {
        scene.file("file.toml", text.replace(right, wrong));
        expect(
            &scene,
            &format!("{command} file.toml"),
            2,
            &format!("{ending}\n"),
        );
    }
    scene.file("history.edn", "");
    for line in [
        "plan --faults meteor",
        "check history.edn --model list-append --level best",
    ] {
        assert!(!expect(&scene, line, 2, "unknown").contains("did you mean"));
    }
}

#[test]
fn reads_dates_with_and_without_quotes() {
    let scene = Scene::new();
    for date in ["2027-03-01", "'2027-03-01'", "2027-03-01T12:00:00Z"] {
        let path = scene.file("known.toml", format!("{KNOWN}until = {date}"));
        let known = KnownFindings::read(path.as_ref()).expect(date);
        assert_eq!(known.findings[0].until, Some(jiff::civil::date(2027, 3, 1)));
    }
    scene.file("known.toml", format!("{KNOWN}until = '01/03/2027'"));
    expect(&scene, "findings --known known.toml", 2, "YEAR-MONTH-DAY");
}

#[test]
fn warns_of_entries_that_match_nothing() {
    let scene = Scene::new();
    let waiver = "[[waiver]]\nid = 'F-7A2C'\ncandidate = 'a'\nprevious = 'b'\nbecause = 'x'";
    for (text, id) in [
        (KNOWN.replace("F-", ""), "`7a2c`"),
        (format!("{KNOWN}symptoms = ['F-7a2']"), "`F-7a2`"),
        (format!("{KNOWN}{waiver}"), "`F-7A2C`"),
    ] {
        scene.file("known.toml", text);
        let output = expect(&scene, "findings --known known.toml", 0, id);
        assert_eq!(output.matches("not a finding ID").count(), 1);
    }
    scene.file(
        "gate.toml",
        format!("{CAMPAIGN}inconclusive = ['random', 'randon']"),
    );
    let output = expect(&scene, "gate gate.toml --dry-run", 0, "mean `random`?");
    assert_eq!(output.matches("no such plan").count(), 1);
}

#[test]
fn expands_the_home_directory() {
    let scene = Scene::new();
    let missing = scene.dir.path().join("user/none").display().to_string();
    scene.file("gate.toml", CAMPAIGN);
    scene.executable("good", "#!/bin/sh\n");
    for line in [
        "list --results=~/none",
        "list --results=$HOME/none",
        "check ~/none --model register",
        "plan --system ~/none",
        "merge ~/none",
        "gate gate.toml --binary good --previous-binary 6e=~/none",
    ] {
        expect(&scene, line, 2, &missing);
    }
    for setting in [
        "baseline = '~/none'",
        "previous-binary = ['6e=~/none']",
        "[[plan]]\nfile = '~/none'",
    ] {
        scene.file("gate.toml", format!("{CAMPAIGN}{setting}"));
        expect(&scene, "gate gate.toml --binary good", 2, &missing);
    }
    fs::create_dir(scene.dir.path().join(".config")).expect("a directory");
    scene.file(".config/keyquake.toml", "results = '~/none'");
    expect(&scene, "list", 0, &missing);
}
