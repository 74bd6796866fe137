//! Tests of the report's timeline, and of the labels of all its charts.

use elle_rs::history::{Event, FaultEvent, FaultStep};
use keyquake_audit::{Collection, LeaderChange, SidecarCopy};
use keyquake_judge::Judgement;
use keyquake_record::Facts;
use keyquake_results::chart::text_width;
use keyquake_results::{NodeInfo, PlannedEffect, Report, ReportSources};
use keyquake_rollout::Call;

use super::support;

const MS: u64 = 1_000_000;

/// A run of 33.5 seconds, to which tests add faults and evidence.
#[derive(Default)]
struct SampleRun {
    events: Vec<Event>,
    sources: ReportSources,
}

impl SampleRun {
    fn fault(&mut self, name: &str, effect: PlannedEffect, node: u16, from_ms: u64, until_ms: u64) {
        use FaultStep::{Armed, Effective, Healed};
        for (step, ms) in [(Armed, from_ms), (Effective, from_ms), (Healed, until_ms)] {
            self.events.push(Event::Fault(FaultEvent {
                index: self.events.len() as u64,
                time_ns: ms * MS,
                fault: self.sources.effects.len() as u32,
                name: name.to_owned(),
                nodes: vec![node],
                step,
                evidence: String::new(),
            }));
        }
        self.sources.effects.push(effect);
    }

    fn leader(&mut self, node: u16, ms: u64) {
        let (node, time_ns) = (format!("n{}", node + 1), ms * MS);
        self.sources
            .evidence
            .leaders
            .push(LeaderChange { time_ns, node });
    }

    fn keys(&mut self, node: u16, ms: u64, active: (u32, u32)) {
        self.sources.evidence.sidecars.push(SidecarCopy {
            node: format!("n{}", node + 1),
            time_ns: ms * MS,
            active,
            storage_on: true,
            ..SidecarCopy::default()
        });
    }

    fn page(&self, nodes: u16, judgement: &Judgement) -> String {
        let mut info = support::run_info(1);
        info.nodes = Vec::from_iter((1..=nodes).map(|number| NodeInfo {
            id: format!("n{number}"),
            release: "old".to_owned(),
        }));
        let mut events = support::history(10);
        events.retain(|event| !matches!(event, Event::Fault(_)));
        events.extend(self.events.clone());
        Report::build_with(&info, "", events.into_iter(), judgement, &self.sources).html
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

fn timeline(page: &str) -> &str {
    between(page, "id=\"timeline\"", "</svg>").expect("a timeline")
}

/// Returns the timeline's tooltips that start with this prefix, without the prefix.
fn tooltips<'a>(page: &'a str, prefix: &str) -> Vec<&'a str> {
    let titles = timeline(page).split("<title>");
    Vec::from_iter(titles.filter_map(|title| title.split_once('<')?.0.strip_prefix(prefix)))
}

#[test]
fn unencrypted_run_shows_releases_leaders_and_kills() {
    let mut run = SampleRun::default();
    run.leader(0, 1_000);
    run.fault("kill", PlannedEffect::Kill, 0, 5_000, 6_000);
    run.leader(1, 7_000);
    let release = Some("new".to_owned());
    run.fault("roll", PlannedEffect::Start { release }, 0, 9_000, 9_000);
    run.sources.spares = 1;
    let page = run.page(4, &support::valid());
    let first = [
        "0.0 s to 1.0 s: running, old",
        "1.0 s to 5.0 s: leader, old",
        "6.0 s to 9.0 s: running, old",
        "9.0 s to 33.5 s: running, new",
    ];
    assert_eq!(tooltips(&page, "n1, "), first);
    assert_eq!(tooltips(&page, "n2, ")[1], "7.0 s to 33.5 s: leader, old");
    assert!(tooltips(&page, "n4, ").is_empty(), "the spare never ran");
    assert_eq!(timeline(&page).matches("class=\"kill\"").count(), 1);
    assert!(page.find("id=\"timeline\"") < page.find("id=\"findings\""));
}

#[test]
fn shows_the_active_keys_of_each_node() {
    let mut run = SampleRun::default();
    run.keys(0, 1_000, (1, 2));
    run.keys(0, 4_000, (3, 2));
    let page = run.page(3, &support::valid());
    let storage = ["1.0 s to 4.0 s: key 1", "4.0 s to 33.5 s: key 3"];
    assert_eq!(tooltips(&page, "n1 storage, "), storage);
    assert_eq!(
        tooltips(&page, "n1 Raft, "),
        ["1.0 s to 33.5 s: key 2, not encrypting yet"]
    );

    let mut run = SampleRun::default();
    run.fault("rotate-key", PlannedEffect::NextKey, 1, 4_000, 4_000);
    let page = run.page(3, &support::valid());
    assert!(tooltips(&page, "n1, ").contains(&"0.0 s to 33.5 s: key 1"));
    assert!(tooltips(&page, "n2, ").contains(&"4.0 s to 33.5 s: key 2"));
}

#[test]
fn shows_the_result_of_an_interrupted_rotation() {
    for (changed, result, class) in [
        (true, "key changed", "rotation"),
        (false, "key unchanged", "rotation-unproven"),
    ] {
        let mut run = SampleRun::default();
        run.fault(
            "admin",
            PlannedEffect::Call(Call::RotateRaft),
            0,
            4_000,
            5_000,
        );
        run.fault("kill", PlannedEffect::Kill, 1, 4_100, 6_000);
        let kills = serde_json::json!([{"node": 1, "landed": "after-sidecar-write"}]);
        let facts = serde_json::json!({"index": 2, "fault": {"rotation": {"key_changed": changed, "kills": kills}}});
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("{facts}\n")).unwrap();
        run.sources.facts = Facts::read(file.path()).unwrap();

        let page = run.page(3, &support::valid());
        let kill = "n2 was killed after its sidecar write";
        assert_eq!(
            tooltips(&page, "1 admin n1: "),
            [format!("{result}; {kill}")]
        );
        assert!(
            tooltips(&page, "2 kill")
                .iter()
                .any(|text| text.ends_with(kill))
        );
        assert!(timeline(&page).contains(&format!("class=\"{class}\"")));
        assert!(page.contains(&format!("Rotation: {result}; {kill}")));
    }
}

#[test]
fn marks_when_a_violation_happened() {
    let mut run = SampleRun::default();
    run.sources.evidence.collections.push(Collection {
        folder: "evidence/001".to_owned(),
        time_ns: 7_000 * MS,
        ..Collection::default()
    });
    for (time_ns, file, expected) in [
        (Some(2_000 * MS), None, "at 2.0 s"),
        (None, Some("evidence/001/n1/db"), "on disk by 7.0 s"),
        (None, Some("nodes/n1/db"), "on disk by 33.5 s"),
    ] {
        let mut finding = support::finding("anomaly", vec![], "");
        (finding.time_ns, finding.location.file) = (time_ns, file.map(str::to_owned));
        let page = run.page(3, &support::violated(vec![finding]));
        assert_eq!(
            tooltips(&page, "LIN (Linearizability) anomaly, "),
            [expected]
        );
    }
}

/// Returns the text, the left and right edges, and the baseline of each label of a chart.
fn labels(svg: &str) -> Vec<(&str, f64, f64, f64)> {
    let labels = svg.split("<text").skip(1).map(|element| {
        let (tag, _) = element.split_once('>').unwrap();
        let number = |start, end| between(tag, start, end).unwrap().parse::<f64>().unwrap();
        let text = between(element, ">", "<").unwrap();
        let width = text_width(text, number("font-size=\"", "px"));
        let offset = match between(tag, "text-anchor=\"", "\"") {
            Some("end") => width,
            Some("middle") => width / 2.0,
            _ => 0.0,
        };
        let left = number(" x=\"", "\"") - offset;
        (text, left, left + width, number(" y=\"", "\""))
    });
    labels.collect()
}

#[test]
fn labels_never_overlap_and_the_timeline_fits_the_first_screen() {
    let kinds = [
        ("kill", PlannedEffect::Kill),
        ("partition-majority-ring", PlannedEffect::OtherFault),
        ("admin rotate-raft", PlannedEffect::Call(Call::RotateRaft)),
        ("roll to new, encryption flag on", PlannedEffect::OtherStep),
    ];
    for (nodes, faults, gap_ms) in [(3, 50, 600), (3, 50, 5), (5, 50, 200), (9, 300, 100)] {
        let mut run = SampleRun::default();
        for (number, (name, effect)) in (0..faults).zip(kinds.iter().cycle()) {
            let (node, ms) = (number % nodes, 1_000 + u64::from(number) * gap_ms);
            run.fault(
                name,
                effect.clone(),
                node,
                ms,
                ms + u64::from(number % 7) * 400,
            );
            run.leader(node, ms);
            run.keys(node, ms, (u32::from(number) * 1_000, 2));
        }
        let finding = support::finding("stale-read", (0..12).collect(), "");
        let page = run.page(nodes, &support::violated(vec![finding]));
        let height = between(timeline(&page), "viewBox=\"0 0 1100 ", "\"").unwrap();
        assert!(height.parse::<u32>().unwrap() <= 530, "{height}");
        assert!(labels(timeline(&page)).len() > 25);
        for labels in page.split("<svg").map(labels) {
            for (index, a) in labels.iter().enumerate() {
                for b in &labels[..index] {
                    let is_apart = a.2 <= b.1 || b.2 <= a.1 || (a.3 - b.3).abs() >= 12.9;
                    assert!(is_apart, "{a:?} overlaps {b:?}");
                }
            }
        }
    }
}
