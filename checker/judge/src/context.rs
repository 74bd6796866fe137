//! State shared by the checks of the main history (`history.kqh`) and of the per-workload object histories. It consists
//! of the timeline and the periods in which the store must be available.

use elle_rs::history::Event;
use keyquake_record::{Observations, RecordedRun, Timeline};

use crate::availability::{Requirements, requirements};
use crate::expectations::Expectations;
use crate::former_leader::FormerLeaders;
use crate::judgement::Stats;
use crate::recorded::Recorded;
use crate::run::Run;
use crate::survey::Survey;

/// The result of the first pass over `history.kqh`.
pub(crate) struct CheckContext<'r> {
    observed: &'r Observations,
    pub survey: Survey,
    pub stats: Stats,
    pub timeline: Timeline,
    pub former_leaders: FormerLeaders,
    pub requirements: Requirements,
}

impl<'r> CheckContext<'r> {
    /// Surveys `history`. Its facts and observations come from `recorded`.
    pub fn of<H: Recorded + ?Sized>(
        history: &H,
        recorded: &'r RecordedRun,
        expectations: &Expectations,
    ) -> Result<Self, H::Error> {
        let mut survey = Survey::default();
        let torn = history.each(|event| survey.event(event))?;
        let timeline = Timeline::of(&survey.frame, &recorded.facts);
        let stats = std::mem::take(&mut survey.counter).finish(torn.as_ref(), expectations);
        let run = Run::new(&survey.frame, &stats, &timeline, &recorded.observations);
        let voters = expectations.members.unwrap_or(survey.nodes.max(1));
        Ok(CheckContext {
            observed: &recorded.observations,
            requirements: requirements(&run, voters, expectations),
            former_leaders: FormerLeaders::of(&run, &survey.first_writes, voters, expectations),
            stats,
            timeline,
            survey,
        })
    }

    /// Returns a [`Run`] that combines these events with the statistics and timeline of the whole history.
    pub fn run<'a>(&'a self, events: &'a [Event]) -> Run<'a> {
        Run::new(events, &self.stats, &self.timeline, self.observed)
    }
}
