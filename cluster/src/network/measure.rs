//! Measures packet loss, latency and ordering on the links between all endpoints.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::NetworkError;
use super::probe::{BYTES_MAX, Burst, ProbeArrival, Prober, new_round};

/// A set of probe sockets, one per endpoint. A firewall or switch treats the datagrams between any two of these sockets
/// as one connection.
pub struct LinkProbes {
    probers: Vec<Box<dyn Prober>>,
    round: u64,
    /// The number of datagrams that have been sent over each link so far.
    sent: u32,
    /// The sequence number of the first datagram of the current measurement.
    first: u32,
    arrivals: BTreeMap<(u16, u16), Vec<ProbeArrival>>,
}

/// The results of a measurement on one link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkFigures {
    pub sent: u32,
    pub arrived: u32,
    /// The number of datagrams that have not arrived even though later datagrams have.
    pub lost: u32,
    pub doubled: u32,
    /// The number of datagrams that arrived out of order, after a datagram that was sent later.
    pub overtaken: u32,
    pub fastest: Duration,
    pub median: Duration,
    pub slowest: Duration,
}

impl LinkProbes {
    /// The maximum size of a probe datagram.
    pub const BYTES_MAX: usize = BYTES_MAX;

    pub(super) fn new(probers: Vec<Box<dyn Prober>>) -> Self {
        Self {
            probers,
            round: new_round(),
            sent: 0,
            first: 0,
            arrivals: BTreeMap::new(),
        }
    }

    /// Returns every directed link between two endpoints.
    pub fn links(&self) -> impl Iterator<Item = (u16, u16)> + use<> {
        let ends = self.probers.len() as u16;
        (0..ends).flat_map(move |from| {
            let others = (0..ends).filter(move |&to| to != from);
            others.map(move |to| (from, to))
        })
    }

    /// Starts a new measurement.
    pub fn start(&mut self) {
        self.first = self.sent;
        self.arrivals.clear();
    }

    /// Sends a burst of `count` datagrams over every link.
    pub async fn send(&mut self, count: u32, bytes: usize) -> Result<(), NetworkError> {
        let addresses: Vec<SocketAddr> =
            self.probers.iter().map(|prober| prober.address()).collect();
        for (from, prober) in (0..).zip(&self.probers) {
            let others: Vec<_> = (0..)
                .zip(addresses.iter().copied())
                .filter(|(to, _)| *to != from)
                .collect();
            let burst = Burst {
                round: self.round,
                from,
                first: self.sent,
                count,
                bytes,
            };
            prober.send(burst, &others).await.map_err(measuring)?;
        }
        self.sent += count;
        Ok(())
    }

    /// Collects the datagrams that have arrived.
    pub async fn receive(&mut self) -> Result<(), NetworkError> {
        for (to, prober) in (0..).zip(&self.probers) {
            let arrived = prober.receive(self.round, to).await.map_err(measuring)?;
            for arrival in arrived {
                let of_link = self.arrivals.entry((arrival.from, to)).or_default();
                of_link.push(arrival);
            }
        }
        Ok(())
    }

    /// Returns the results of the current measurement for a link.
    pub fn figures(&self, link: (u16, u16)) -> LinkFigures {
        let arrivals = self.arrivals.get(&link).map_or(&[][..], Vec::as_slice);
        let of_now = arrivals.iter().filter(|one| one.number >= self.first);
        figures(self.sent - self.first, self.first, of_now)
    }

    /// Returns the sequence numbers of the late datagrams on a link, in order of arrival. A datagram is late if it was
    /// sent in an earlier measurement but arrived during the current one.
    pub fn late(&self, link: (u16, u16)) -> Vec<u32> {
        let arrivals = self.arrivals.get(&link).into_iter().flatten();
        let late = arrivals.filter(|one| one.number < self.first);
        late.map(|one| one.number).collect()
    }
}

fn figures<'a>(
    sent: u32,
    first: u32,
    arrivals: impl Iterator<Item = &'a ProbeArrival>,
) -> LinkFigures {
    let mut figures = LinkFigures {
        sent,
        ..LinkFigures::default()
    };
    let (mut numbers, mut times) = (Vec::new(), Vec::new());
    let mut highest = None;
    for arrival in arrivals {
        figures.overtaken += u32::from(highest > Some(arrival.number));
        highest = highest.max(Some(arrival.number));
        numbers.push(arrival.number);
        times.push(arrival.took);
    }
    let all = numbers.len();
    numbers.sort_unstable();
    numbers.dedup();
    times.sort_unstable();
    figures.arrived = numbers.len() as u32;
    figures.doubled = (all - numbers.len()) as u32;
    figures.lost = highest.map_or(0, |highest| highest + 1 - first - figures.arrived);
    if let (Some(fastest), Some(slowest)) = (times.first(), times.last()) {
        (figures.fastest, figures.slowest) = (*fastest, *slowest);
        figures.median = times[times.len() / 2];
    }
    figures
}

fn measuring(source: io::Error) -> NetworkError {
    NetworkError::Io {
        what: "measure the links".into(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_figures_from_arrivals() {
        let arrival = |(number, ms)| ProbeArrival {
            from: 0,
            number,
            took: Duration::from_millis(ms),
        };
        let seen = [(10, 5), (12, 1), (11, 9), (11, 9), (15, 2)].map(arrival);
        let expected = LinkFigures {
            sent: 8,
            arrived: 4,
            lost: 2,
            doubled: 1,
            // The duplicate of a reordered packet counts as reordered too.
            overtaken: 2,
            fastest: Duration::from_millis(1),
            median: Duration::from_millis(5),
            slowest: Duration::from_millis(9),
        };
        assert_eq!(figures(8, 10, seen.iter()), expected);
        let nothing = LinkFigures {
            sent: 8,
            ..LinkFigures::default()
        };
        assert_eq!(figures(8, 10, [].iter()), nothing);
    }
}
