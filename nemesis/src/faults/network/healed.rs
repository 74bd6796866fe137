//! Verifies that links are no longer impaired.

use std::time::{Duration, Instant};

use keyquake_cluster::{Impairment, LinkProbes};

use super::datagrams::{
    MeasuredLink, POLL_INTERVAL, link_name, measured, receive_for, send, sum_of,
};

/// How long links may take to recover.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
/// How long to wait for the datagrams of one measurement.
const ARRIVE_WITHIN: Duration = Duration::from_millis(100);

/// Waits until probes show that no link loses packets, and that `links` no longer delay them.
pub(super) async fn verify_open(
    probes: &mut LinkProbes,
    links: &[(u16, u16)],
    was: &Impairment,
) -> Result<String, String> {
    const DATAGRAMS: u32 = 10;
    // A busy host delays datagrams too, but intermittently and on all links. So compare each link's latency with that
    // of the unaffected links, and treat the link as healed after one measurement without the injected delay.
    let mut late = links.to_vec();
    late.retain(|_| !was.delay.is_zero());
    let deadline = Instant::now() + OPEN_WITHIN;
    loop {
        probes.start();
        send(probes, DATAGRAMS, 0).await?;
        let started = Instant::now();
        let is_lossless = |(_, figures): &MeasuredLink| figures.arrived == DATAGRAMS;
        let mut all = measured(probes);
        while !all.iter().all(is_lossless) && started.elapsed() < ARRIVE_WITHIN {
            receive_for(probes, POLL_INTERVAL).await?;
            all = measured(probes);
        }
        let others = all.iter().filter(|(link, _)| !links.contains(link));
        let usual = others.map(|(_, figures)| figures.fastest).min();
        let limit = usual.unwrap_or_default() + was.delay / 2;
        late.retain(|link| {
            let figures = probes.figures(*link);
            figures.arrived == 0 || figures.fastest >= limit
        });
        let seen: Vec<_> = all.iter().collect();
        let seen = sum_of("open", &seen);
        if all.iter().all(is_lossless) && late.is_empty() {
            return Ok(format!("measured: {seen}"));
        }
        if Instant::now() > deadline {
            return Err(format!(
                "measured: {seen}; all links should deliver every packet without delay"
            ));
        }
    }
}

/// Waits until the held datagrams arrive on every link, and checks that they are in order.
pub(super) async fn verify_released(
    probes: &mut LinkProbes,
    links: &[(u16, u16)],
    clients: u16,
) -> Result<String, String> {
    let deadline = Instant::now() + OPEN_WITHIN;
    loop {
        receive_for(probes, POLL_INTERVAL).await?;
        let missing = links.iter().find(|link| probes.late(**link).is_empty());
        match missing {
            None => break,
            Some(link) if Instant::now() > deadline => {
                let name = link_name(*link, clients);
                return Err(format!("the datagrams held on {name} have not arrived"));
            }
            Some(_) => {}
        }
    }
    let late: Vec<_> = links.iter().map(|link| probes.late(*link)).collect();
    if late.iter().all(|numbers| numbers.is_sorted()) {
        let all: usize = late.iter().map(Vec::len).sum();
        Ok(format!("all held datagrams ({all}) arrived in order"))
    } else {
        Err("the held datagrams arrived out of order".to_owned())
    }
}
