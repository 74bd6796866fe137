//! Announces each new finding of a campaign once, as soon as it appears.

use std::collections::BTreeSet;
use std::path::Path;

use keyquake_results::Runs;
use keyquake_trials::progress::print_timestamped;

use super::bug_report;
use super::on_new::{NewFinding, OnNew};
use super::summary::CampaignSummary;

/// Announces new findings on stderr and through the campaign file's `on-new` command.
#[derive(Default)]
pub struct NewFindings {
    announced: BTreeSet<String>,
    command: Option<OnNew>,
}

impl NewFindings {
    pub fn new(command: Option<OnNew>) -> NewFindings {
        NewFindings {
            announced: BTreeSet::new(),
            command,
        }
    }

    /// Announces the findings that are new and not accepted. Returns whether there were any.
    pub fn announce(&mut self, summary: &CampaignSummary, results: &Path) -> bool {
        let mut is_any = false;
        for listed in summary.open.iter().filter(|one| one.is_new) {
            let finding = &listed.finding;
            if !self.announced.insert(finding.id.clone()) {
                continue;
            }
            is_any = true;
            let one = &finding.occurrence;
            let sentence = format!("{} {}: {}", one.invariant, one.anomaly, one.explanation);
            let name = format!(
                "finding {}: {} ({})",
                finding.id, finding.title, finding.severity
            );
            match &listed.reopened {
                Some(reason) => print_timestamped(format_args!("reopened {name}: {reason}")),
                None => print_timestamped(format_args!("new {name}")),
            }
            let run = Runs::at(results).find(&finding.shortest);
            if let (Some(command), Ok(run)) = (&self.command, run) {
                let path = std::path::absolute(run.path());
                command.notify(NewFinding {
                    id: finding.id.clone(),
                    sentence,
                    run: path.unwrap_or_else(|_| run.path().to_owned()),
                    report: bug_report::markdown(finding, &run),
                });
            }
        }
        is_any
    }

    /// Waits for the `on-new` command to finish.
    pub fn end(&mut self) {
        if let Some(command) = self.command.take() {
            command.end();
        }
    }
}
