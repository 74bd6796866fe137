//! The results directory of every release opens whole, before and after its ledger is migrated.

use std::fs;

use keyquake_campaigns::findings::catch_up::WORK_DIR;
use keyquake_campaigns::findings::store::TrialStore;
use keyquake_test_support::{Scene, recorded, run_dirs};
use keyquake_trials::work_dir::WorkDir;

fn unpacked(commit: &str) -> Scene {
    let scene = Scene::new();
    recorded::unpack_release(commit, scene.dir.path());
    scene
}

/// Returns a sorted line with the ID and the number of trials of each finding.
fn findings(scene: &Scene) -> String {
    let json = scene.run(&["findings", "--json"]).json();
    let line =
        |one: &serde_json::Value| format!("{} {}\n", one["id"].as_str().unwrap(), one["count"]);
    let mut lines = Vec::from_iter(json.as_array().unwrap().iter().map(line));
    lines.sort();
    lines.concat()
}

#[test]
fn findings_and_acceptances_outlive_the_ledger_and_the_runs() {
    for commit in ["63e4425", "ee5e49b8", "c279a6ce", "02a4e33a", "c1a9c60f"] {
        let scene = unpacked(commit);
        let (results, expected) = (
            scene.dir.path().join("runs"),
            scene.dir.path().join("findings-of-0.3.0.txt"),
        );
        let check = |when: &str| {
            assert_eq!(
                findings(&scene),
                fs::read_to_string(&expected).unwrap(),
                "{commit}, {when}"
            );
            assert_eq!(
                scene
                    .run(&["findings"])
                    .stdout
                    .matches("(accepted: issue")
                    .count(),
                1,
                "{commit}, {when}"
            );
        };
        check("as stored");
        TrialStore::open(
            &results,
            &WorkDir::open(&results, WORK_DIR, "campaign").unwrap(),
        )
        .unwrap();
        check("migrated");
        for dir in run_dirs(&results)
            .into_iter()
            .chain([results.join(WORK_DIR)])
        {
            fs::remove_dir_all(dir).unwrap();
        }
        check("from the archive alone");
    }
}

#[test]
fn summaries_keep_their_trials() {
    for (commit, share) in [("63e4425", "3 of 4"), ("c1a9c60f", "1 of ")] {
        let scene = unpacked(commit);
        assert_eq!(scene.run(&["serve", "--write", "site"]).code, 0);
        let page = fs::read_to_string(scene.dir.path().join("site/index.html")).unwrap();
        assert!(
            page.contains("Campaign of ") && page.contains(share),
            "{commit}: {page}"
        );
    }
}

#[test]
fn the_shards_of_a_gate_give_the_report_of_their_own_release() {
    let scene = unpacked("c1a9c60f-gate");
    let merged = scene
        .run(&["merge", "share", "--results", "merged", "--json"])
        .json();
    let expected = fs::read(scene.dir.path().join("report-of-0.3.0.json")).unwrap();
    let expected: serde_json::Value = serde_json::from_slice(&expected).unwrap();
    assert_eq!(merged["problems"][0]["kind"], "regression");
    for key in ["verdict", "plans", "compared", "blind_spots", "trials"] {
        assert_eq!(merged[key], expected[key], "{key}");
    }
}

#[test]
fn the_records_of_shards_are_merged() {
    for commit in ["ee5e49b8", "c1a9c60f"] {
        let merged = unpacked(commit).run(&["merge", "share", "--results", "merged", "--json"]);
        assert_eq!(merged.json()["jobs"][0]["trials"]["all"], 2, "{commit}");
    }
}
