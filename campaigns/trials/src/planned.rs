//! Trials that are known from the beginning: each runs beside others, and again alone if these may have spoilt it.

use std::collections::VecDeque;

use super::engine::{NextTrial, Trial};

/// Trials that have not run, or have to run again.
pub struct PlannedTrials<T> {
    waiting: VecDeque<Trial<T>>,
    repeated: VecDeque<Trial<T>>,
}

impl<T> PlannedTrials<T> {
    pub fn new(trials: impl IntoIterator<Item = Trial<T>>) -> PlannedTrials<T> {
        PlannedTrials {
            waiting: trials.into_iter().collect(),
            repeated: VecDeque::new(),
        }
    }

    /// Adds a trial that may run concurrently with others.
    pub fn push(&mut self, trial: Trial<T>) {
        self.waiting.push_back(trial);
    }

    /// Lets a trial run again with the machine to itself, after all others.
    pub fn repeat(&mut self, trial: Trial<T>) {
        self.repeated.push_back(trial);
    }

    pub fn pop(&mut self) -> NextTrial<T> {
        match self.waiting.pop_front() {
            Some(trial) => NextTrial::Beside(trial),
            None => (self.repeated.pop_front()).map_or(NextTrial::Nothing, NextTrial::Alone),
        }
    }

    /// The number of trials that wait.
    pub fn left(&self) -> usize {
        self.waiting.len() + self.repeated.len()
    }

    /// The next trial, which stays.
    pub fn first(&self) -> Option<&Trial<T>> {
        self.waiting.front().or(self.repeated.front())
    }

    /// Takes all trials out.
    pub fn drain(&mut self) -> impl Iterator<Item = Trial<T>> {
        self.waiting.drain(..).chain(self.repeated.drain(..))
    }
}
