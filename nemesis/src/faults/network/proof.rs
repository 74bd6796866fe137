//! Verifies an impairment by sending probe datagrams between all endpoints.

use std::time::{Duration, Instant};

use keyquake_cluster::{Impairment, LinkFigures, LinkProbes};

use super::datagrams::{MeasuredLink, described, link_name, measured, receive_for, send, sum_of};

/// How long to wait for evidence of the impairment. This leaves enough time for rare effects.
const SHOWN_WITHIN: Duration = Duration::from_secs(10);
/// How long a link must deliver nothing before it counts as blocked.
const SILENT_FOR: Duration = Duration::from_millis(50);
/// The time between two bursts of datagrams.
const PAUSE: Duration = Duration::from_millis(10);
/// If an impairment should affect one in `n` datagrams, it is reported as missing once `TRIES * n` datagrams have
/// arrived unaffected. The chance of a false alarm is about one in a million.
const TRIES: f64 = 14.0;
/// The size of a datagram's IP and UDP headers, in bytes.
const HEADERS: usize = 28;
/// How long one burst of probe datagrams should take to cross a bandwidth-limited link.
const BURST: Duration = Duration::from_millis(20);

/// Verifies that `links` are impaired and that all other links work.
pub(super) struct Proof<'a> {
    pub(super) links: &'a [(u16, u16)],
    pub(super) impairment: &'a Impairment,
    /// The endpoint index of the clients.
    pub(super) clients: u16,
}

/// The reason why the measurements so far do not confirm the impairment.
#[derive(Debug, PartialEq)]
enum Unconfirmed {
    /// More datagrams may still confirm the impairment.
    NotYet(String),
    /// The measurements show that the impairment is not in effect.
    Refuted(String),
}

impl Proof<'_> {
    /// Sends datagrams until they confirm or refute the impairment.
    pub(super) async fn show(&self, probes: &mut LinkProbes) -> Result<String, String> {
        let (count, bytes) = self.burst();
        let started = Instant::now();
        probes.start();
        loop {
            send(probes, count, bytes).await?;
            receive_for(probes, PAUSE.max(self.burst_time(count, bytes) * 2)).await?;
            let all: Vec<MeasuredLink> = measured(probes);
            match self.doubt(&all, started.elapsed()) {
                None => return Ok(self.evidence(&all)),
                Some(Unconfirmed::Refuted(what)) => {
                    return Err(format!("{}; {what}", self.evidence(&all)));
                }
                Some(Unconfirmed::NotYet(what)) if started.elapsed() > SHOWN_WITHIN => {
                    return Err(format!("{}; {what}", self.evidence(&all)));
                }
                Some(Unconfirmed::NotYet(_)) => {}
            }
        }
    }

    /// Returns the number of datagrams per link in one burst, and their size.
    fn burst(&self) -> (u32, usize) {
        let Some(bandwidth) = self.impairment.bandwidth else {
            return (if self.impairment.hold { 1 } else { 10 }, 0);
        };
        let all = (bandwidth as f64 / 8.0 * BURST.as_secs_f64()) as usize;
        let largest = LinkProbes::BYTES_MAX + HEADERS;
        let count = all.div_ceil(largest).max(3);
        (count as u32, (all / count).saturating_sub(HEADERS))
    }

    /// Returns the time that a burst takes at the link's bandwidth.
    fn burst_time(&self, count: u32, bytes: usize) -> Duration {
        let bits = (count as usize * (bytes + HEADERS) * 8) as f64;
        let bandwidth = self.impairment.bandwidth.map(|bandwidth| bandwidth as f64);
        bandwidth.map_or(Duration::ZERO, |bandwidth| {
            Duration::from_secs_f64(bits / bandwidth)
        })
    }

    fn loses_all(&self) -> bool {
        let Impairment {
            loss,
            corrupt,
            reset,
            hold,
            ..
        } = *self.impairment;
        hold || [loss, corrupt, reset].iter().any(|share| *share >= 1.0)
    }

    /// Returns why the measurements do not confirm the impairment, or `None` if they do.
    fn doubt(&self, all: &[MeasuredLink], elapsed: Duration) -> Option<Unconfirmed> {
        let (hit, others): (Vec<&MeasuredLink>, Vec<_>) =
            all.iter().partition(|(link, _)| self.links.contains(link));
        let of_link = hit
            .iter()
            .find_map(|one| self.check_link_effects(one, elapsed));
        let silent = others
            .iter()
            .find(|(_, figures)| figures.arrived == 0)
            .map(|(link, _)| {
                let name = link_name(*link, self.clients);
                Unconfirmed::NotYet(format!(
                    "{name} should be unaffected, but delivered no probe datagrams"
                ))
            });
        of_link
            .or_else(|| self.check_random_effects(&hit))
            .or(silent)
    }

    fn check_link_effects(
        &self,
        (link, figures): &MeasuredLink,
        elapsed: Duration,
    ) -> Option<Unconfirmed> {
        let name = link_name(*link, self.clients);
        let not_yet = |what: &str| Some(Unconfirmed::NotYet(format!("{name} {what}")));
        let refuted = |what: &str| Some(Unconfirmed::Refuted(format!("{name} {what}")));
        let Impairment { delay, jitter, .. } = *self.impairment;
        if let Some(flap) = self.impairment.flap {
            let late = if self.impairment.hold { flap } else { delay } / 2;
            // A flapping link must also deliver packets normally between its impaired phases.
            let has_rest = figures.arrived > 0 && (late.is_zero() || figures.fastest < late);
            let has_phase = if self.loses_all() && !self.impairment.hold {
                figures.lost > 0
            } else {
                figures.slowest >= late
            };
            return match (has_rest, has_phase) {
                (false, _) => {
                    not_yet("should be flapping, but never delivered a probe without delay")
                }
                (true, false) => {
                    not_yet("should be flapping, but never delayed or dropped a probe")
                }
                (true, true) => None,
            };
        }
        if self.loses_all() {
            return match figures.arrived {
                0 if elapsed < SILENT_FOR => {
                    not_yet("has not been silent long enough to prove that it is blocked")
                }
                0 => None,
                _ => refuted("should deliver no packets"),
            };
        }
        if figures.arrived == 0 {
            return not_yet("should be delivering packets, but no probe has arrived");
        }
        if figures.fastest < delay.saturating_sub(jitter) {
            return refuted("should have a higher latency");
        }
        if figures.slowest < delay / 2 {
            return not_yet("should have a higher latency");
        }
        let (count, bytes) = self.burst();
        let least = self.burst_time(count, bytes).mul_f64(0.8);
        if figures.slowest < least {
            return if figures.arrived < figures.sent {
                not_yet("should have a lower bandwidth")
            } else {
                refuted("should have a lower bandwidth")
            };
        }
        None
    }

    /// Checks the effects that apply to only a fraction of the packets.
    fn check_random_effects(&self, hit: &[&MeasuredLink]) -> Option<Unconfirmed> {
        let Impairment {
            loss,
            corrupt,
            reset,
            duplicate,
            reorder,
            ..
        } = *self.impairment;
        if self.loses_all() {
            return None;
        }
        let sum = |of: fn(&LinkFigures) -> u32| hit.iter().map(|(_, one)| of(one)).sum::<u32>();
        let (arrived, lost) = (sum(|one| one.arrived), sum(|one| one.lost));
        // The sample size is the number of datagrams that have arrived. Don't rule out reordering while a datagram
        // appears lost, because it may still arrive out of order.
        let in_order = if lost == 0 { arrived } else { 0 };
        [
            // A receiver drops packets with a bad checksum, and UDP has no resets, so both appear as losses.
            (loss + corrupt + reset, lost, arrived, "lost"),
            (duplicate, sum(|one| one.doubled), arrived, "duplicated"),
            (reorder, sum(|one| one.overtaken), in_order, "reordered"),
        ]
        .into_iter()
        .find(|(share, seen, ..)| *share > 0.0 && *seen == 0)
        .map(|(share, _, decided, what)| {
            let text = format!("some probe datagrams should have been {what}, but none were");
            if f64::from(decided) * share > TRIES && self.impairment.flap.is_none() {
                Unconfirmed::Refuted(text)
            } else {
                Unconfirmed::NotYet(text)
            }
        })
    }

    /// Formats the measurements of the affected links, and the highest latency of the other links.
    fn evidence(&self, all: &[MeasuredLink]) -> String {
        let (hit, others): (Vec<&MeasuredLink>, Vec<_>) =
            all.iter().partition(|(link, _)| self.links.contains(link));
        let Impairment {
            loss,
            corrupt,
            reset,
            ..
        } = *self.impairment;
        let hit = hit.iter().map(|(link, figures)| {
            let mut figures = *figures;
            if loss + corrupt + reset == 0.0 {
                // If the link is not configured to drop packets, a missing datagram was overtaken and is still in
                // flight.
                figures.lost = 0;
            }
            format!("{} {}", link_name(*link, self.clients), described(&figures))
        });
        let hit: Vec<_> = hit.collect();
        format!("measured: {}; {}", hit.join(", "), sum_of("other", &others))
    }
}

#[cfg(test)]
mod tests;
