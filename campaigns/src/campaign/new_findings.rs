//! Announces each new finding of a campaign once, as soon as it appears.

use std::collections::BTreeSet;
use std::path::Path;

use keyquake_results::Runs;
use keyquake_trials::progress::print_timestamped;

use super::bug_report;
use super::on_new::{NewFinding, OnNew};
use super::summary::CampaignSummary;
use crate::findings::evidence::LogExcerpts;
use crate::findings::listed::ListedFinding;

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
    pub fn announce(&mut self, summary: &CampaignSummary) -> bool {
        let mut is_any = false;
        for listed in summary.open.iter().filter(|one| one.is_new) {
            let finding = &listed.finding;
            if !self.announced.insert(finding.id.clone()) {
                continue;
            }
            is_any = true;
            let name = format!(
                "finding {}: {} ({})",
                finding.id, finding.title, finding.severity
            );
            match (&listed.reopened, listed.investigation.undone_fix()) {
                (Some(reason), _) => print_timestamped(format_args!("reopened {name}: {reason}")),
                (_, Some(_)) => print_timestamped(format_args!("{name}: {}", listed.status())),
                _ => print_timestamped(format_args!("new {name}")),
            }
        }
        is_any
    }

    /// Returns the IDs of the announced findings, if there is a command to notify.
    pub fn to_notify(&self) -> impl Iterator<Item = &String> {
        self.announced.iter().filter(|_| self.command.is_some())
    }

    /// Runs the command for a finding and the `members` of its group. Returns false if there is no command or run.
    pub fn notify(
        &self,
        listed: &ListedFinding,
        members: &[&ListedFinding],
        results: &Path,
    ) -> bool {
        let (finding, one) = (&listed.finding, &listed.finding.occurrence);
        let (Some(command), Ok(run)) = (&self.command, Runs::at(results).find(&finding.shortest))
        else {
            return false;
        };
        command.notify(NewFinding {
            id: finding.id.clone(),
            sentence: format!("{} {}: {}", one.invariant, one.anomaly, one.explanation),
            run: std::path::absolute(run.path()).unwrap_or_else(|_| run.path().to_owned()),
            report: bug_report::markdown(finding, members, &run, LogExcerpts::Included),
        });
        true
    }

    /// Waits for the `on-new` command to finish.
    pub fn end(&mut self) {
        if let Some(command) = self.command.take() {
            command.end();
        }
    }
}
