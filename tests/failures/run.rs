//! Runs keyquake with default options on a store behind the launcher, and summarizes the result.

use std::fmt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use keyquake_plan::Plan;
use keyquake_test_support::{CommandOutput, Scene, leftovers};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::setup::{Event, Setup};
use crate::store::Store;
use crate::table::{Failure, name};

/// The environment variable that names a directory in which to keep the runs.
const KEEP: &str = "KEYQUAKE_TEST_KEEP";
const LAST_SEED: u64 = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The options of a run, which a cell and its control have in common.
pub struct Run {
    store: Store,
    options: Vec<String>,
    plan: Plan,
    /// Identifies the options in file names.
    pub label: String,
    pub has_minor_finding: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Outcome {
    pub verdict: String,
    pub findings: Vec<Finding>,
    /// The ID and reason of each inconclusive invariant.
    pub inconclusive: Vec<(String, String)>,
    pub is_triggered: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Finding {
    pub id: String,
    pub invariant: String,
    pub anomaly: String,
    pub severity: String,
    pub explanation: String,
    pub is_accepted: bool,
}

impl Run {
    /// Chooses the first seed whose default plan has the faults that a failure needs.
    pub fn first_for(
        store: Store,
        failure: Failure,
        has_minor_finding: bool,
    ) -> anyhow::Result<Run> {
        let scene = Scene::new();
        let system = name(store);
        for seed in 1..=LAST_SEED {
            let mut options = vec![format!("--system={system}"), format!("--seed={seed}")];
            let mut label = format!("{system}-s{seed}");
            if let Some(encryption) = failure.encryption(store) {
                options.push(format!("--encryption={encryption}"));
                label.push_str("-encrypted");
            }
            if has_minor_finding {
                label.push_str("-minor");
            }
            let output = CommandOutput::of(scene.keyquake(&["plan"]).args(&options).output()?);
            ensure!(output.code == 0, "no plan for {label}: {}", output.stderr);
            let plan = Plan::parse(&output.stdout)?;
            if failure.can_occur_in(&plan) {
                return Ok(Run {
                    store,
                    options,
                    plan,
                    label,
                    has_minor_finding,
                });
            }
        }
        bail!("no default plan up to seed {LAST_SEED} has the faults that this failure needs")
    }

    /// Runs the store with a failure, or as a control. `known` returns the known-findings file for the run's findings.
    pub fn execute(
        &self,
        failure: Option<Failure>,
        known: impl Fn(&[Finding]) -> String,
    ) -> anyhow::Result<Outcome> {
        let title = format!("{}-{}", self.label, failure.map_or("control".into(), name));
        let scene = scene(&title)?;
        let setup = Setup {
            dir: scene.dir.path().to_owned(),
            store: self.store,
            binary: self.store.binary()?,
            nodes: self.plan.cluster.nodes,
            failure,
            has_minor_finding: self.has_minor_finding,
        };
        let mut command = scene.keyquake(&["run", "--json", "--binary"]);
        command.arg(setup.install()?).args(&self.options);
        let running = thread::spawn(move || command.output());
        // The test keeps the time, because a proxy can be paused, restarted or given a wrong clock.
        let onset = failure.map_or(Duration::MAX, |failure| failure.onset(&self.plan));
        let mut started = None;
        while !running.is_finished() {
            if setup.has(Event::FirstWrite)
                && started.get_or_insert_with(Instant::now).elapsed() >= onset
                && !setup.awaits_minor_finding()
            {
                setup.record(Event::Onset);
            }
            thread::sleep(POLL_INTERVAL);
        }
        let output = CommandOutput::of(running.join().expect("the thread only waits")?);
        let left = leftovers(&setup.dir);
        ensure!(left.is_empty(), "{title} left processes: {left:?}");

        let result: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let invariants = result["invariants"].as_array();
        let outcome = Outcome {
            verdict: text(&result["verdict"]),
            inconclusive: invariants
                .with_context(|| format!("{title} has no verdict: {}", output.stderr))?
                .iter()
                .filter(|invariant| invariant["verdict"] == "inconclusive")
                .map(|invariant| (text(&invariant["id"]), text(&invariant["reason"])))
                .collect(),
            findings: findings(&scene, &known(&findings(&scene, "")?))?,
            is_triggered: setup.has(Event::Triggered),
        };
        println!("{title}: {outcome}");
        Ok(outcome)
    }
}

pub fn scene(title: &str) -> anyhow::Result<Scene> {
    let Some(parent) = std::env::var_os(KEEP) else {
        return Ok(Scene::new());
    };
    std::fs::create_dir_all(&parent)?;
    let dir = tempfile::Builder::new()
        .prefix(&format!("{title}."))
        .disable_cleanup(true)
        .tempdir_in(Path::new(&parent))?;
    Ok(Scene { dir })
}

/// `known` holds the entries of the known-findings file.
fn findings(scene: &Scene, known: &str) -> anyhow::Result<Vec<Finding>> {
    std::fs::write(
        scene.dir.path().join("known.toml"),
        format!("format = 1\n{known}"),
    )?;
    parse_findings(
        &scene
            .keyquake(&["findings", "--json", "--known=known.toml"])
            .output()?
            .stdout,
    )
}

pub fn parse_findings(json: &[u8]) -> anyhow::Result<Vec<Finding>> {
    let listed: Vec<Value> = serde_json::from_slice(json)?;
    let finding = |finding: &Value| Finding {
        id: text(&finding["id"]),
        invariant: text(&finding["sighting"]["invariant"]),
        anomaly: text(&finding["sighting"]["anomaly"]),
        severity: text(&finding["severity"]),
        is_accepted: !finding["accepted"].is_null(),
        explanation: text(&finding["sighting"]["explanation"]),
    };
    Ok(listed.iter().map(finding).collect())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.verdict)?;
        for finding in &self.findings {
            write!(f, "\n  {finding}")?;
        }
        for (id, reason) in &self.inconclusive {
            write!(f, "\n  {id} is inconclusive: {reason}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let accepted = if self.is_accepted { ", accepted" } else { "" };
        let (id, invariant, anomaly) = (&self.id, &self.invariant, &self.anomaly);
        write!(
            f,
            "{id} {invariant} {anomaly} ({}{accepted}): {}",
            self.severity, self.explanation
        )
    }
}
