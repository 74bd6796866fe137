//! State shared by the checks of the main history (`history.kqh`) and of the per-workload object histories. It consists
//! of the timeline and the periods in which the store must be available.

use elle_rs::history::Event;
use keyquake_record::Timeline;

use crate::due::DueTimes;
use crate::expectations::Expectations;
use crate::halted::HaltedTimes;
use crate::judgement::Stats;
use crate::majority::{MajorityTime, without};
use crate::recorded::Recorded;
use crate::run::Run;
use crate::survey::Survey;

/// The result of the first pass over `history.kqh`.
pub(crate) struct CheckContext {
    pub survey: Survey,
    pub stats: Stats,
    timeline: Timeline,
    majorities: [Vec<MajorityTime>; 2],
    halted: HaltedTimes,
}

impl CheckContext {
    pub fn of<H: Recorded + ?Sized>(
        history: &H,
        expectations: &Expectations,
    ) -> Result<Self, H::Error> {
        let mut survey = Survey::new(expectations);
        let torn = history.each(|event| survey.event(event))?;
        let timeline = Timeline::of(&survey.frame, &expectations.facts);
        let starved = [&[][..], &expectations.starved];
        Ok(CheckContext {
            stats: std::mem::take(&mut survey.counter).finish(torn.as_ref(), expectations),
            majorities: starved.map(|starved| without(&survey.majorities.found, starved)),
            halted: HaltedTimes::of(&timeline, &expectations.damaged_nodes),
            timeline,
            survey,
        })
    }

    /// Returns two versions of the periods in which the store must be available. One includes the time in which the
    /// store was starved of CPU, and the other excludes it.
    pub fn due(&self) -> [DueTimes<'_>; 2] {
        let fault_free = [&self.survey.fault_free, &self.survey.without_starved_times];
        [0, 1].map(|at: usize| DueTimes {
            fault_free: &fault_free[at].found,
            majorities: &self.majorities[at],
            halted: &self.halted,
        })
    }

    /// Returns a [`Run`] that combines these events with the statistics and timeline of the whole history.
    pub fn run<'a>(&'a self, events: &'a [Event]) -> Run<'a> {
        Run::new(events, &self.stats, &self.timeline)
    }
}
