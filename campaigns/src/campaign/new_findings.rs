//! New findings of a campaign: each is told once, when it comes.

use std::collections::BTreeSet;
use std::path::Path;

use keyquake_results::Runs;
use keyquake_trials::progress::say;

use super::bug_report;
use super::on_new::{NewFinding, OnNew};
use super::summary::CampaignSummary;

/// Tells of new findings on standard error, and by the command of the campaign file.
#[derive(Default)]
pub struct NewFindings {
    told: BTreeSet<String>,
    command: Option<OnNew>,
}

impl NewFindings {
    pub fn new(command: Option<OnNew>) -> NewFindings {
        NewFindings {
            told: BTreeSet::new(),
            command,
        }
    }

    /// Tells of findings that are new and not accepted. Says whether there was one.
    pub fn tell(&mut self, summary: &CampaignSummary, results: &Path) -> bool {
        let mut is_any = false;
        for listed in summary.open.iter().filter(|one| one.is_new) {
            let finding = &listed.finding;
            if !self.told.insert(finding.id.clone()) {
                continue;
            }
            is_any = true;
            let one = &finding.sighting;
            let sentence = format!("{} {}: {}", one.invariant, one.anomaly, one.explanation);
            say(format_args!(
                "new finding {}: {} ({})",
                finding.id, finding.title, finding.severity
            ));
            let run = Runs::at(results).find(&finding.shortest);
            if let (Some(command), Ok(run)) = (&self.command, run) {
                let path = std::path::absolute(run.path());
                command.tell(NewFinding {
                    id: finding.id.clone(),
                    sentence,
                    run: path.unwrap_or_else(|_| run.path().to_owned()),
                    report: bug_report::markdown(finding, &run),
                });
            }
        }
        is_any
    }

    /// Waits for the command.
    pub fn end(&mut self) {
        if let Some(command) = self.command.take() {
            command.end();
        }
    }
}
