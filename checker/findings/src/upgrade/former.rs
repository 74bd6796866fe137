//! The signatures that findings had before they were named by their cause. They still occur in users' lists of accepted
//! findings, in saved plans and in ledgers.

use keyquake_invariants::{Anomaly, Invariant};

use crate::log_template::log_template;
use crate::signature::Signature;

/// Maps a substring of an anomaly's name to the symptom that clients observe.
const SYMPTOMS: [(&str, &str); 8] = [
    ("lost", "lost"),
    ("duplicate", "twice"),
    ("dirty", "refused"),
    (Anomaly::G1a.as_str(), "refused"),
    ("refused", "refused"),
    (Anomaly::ThinAir.as_str(), "corrupt"),
    ("corrupt", "corrupt"),
    ("", "out of order"),
];
/// The anomalies whose signature includes the last line of the store's log.
const WITH_LAST_LOG_LINE: [Anomaly; 5] = [
    Anomaly::Exit,
    Anomaly::FailedRestart,
    Anomaly::UnexpectedOutcome,
    Anomaly::MemberDown,
    Anomaly::Unavailable,
];

/// Returns the signature that earlier versions gave to a finding.
pub fn former_name(
    invariant: &str,
    anomaly: &str,
    about: Option<&str>,
    log_line: Option<&str>,
) -> Signature {
    let symptom = || {
        let symptom = SYMPTOMS.iter().find(|(part, _)| anomaly.contains(part));
        symptom.map_or("out of order", |(_, symptom)| symptom)
    };
    match (Invariant::parse(invariant), about) {
        (Some(id), _) if Invariant::OF_CLIENTS.contains(&id) => {
            return Signature::new(format!("clients: {}", symptom()));
        }
        (Some(Invariant::Obj), Some(workload)) => {
            return Signature::new(format!("{workload}: {}", symptom()));
        }
        _ => {}
    }
    let mut text = format!("{invariant} {anomaly}");
    if let Some(about) = about {
        text += &format!(": {}", log_template(about));
    }
    let log_line = log_line.map(log_template);
    let counts =
        |log_line: &String| !log_line.is_empty() && Anomaly::is_among(anomaly, &WITH_LAST_LOG_LINE);
    if let Some(log_line) = log_line.filter(counts) {
        text += &format!("; {log_line}");
    }
    Signature::new(text)
}

#[cfg(test)]
mod tests {
    use super::former_name as cause;

    #[test]
    fn what_differs_from_run_to_run_does_not_count() {
        let exit = |log_line| cause("ROL-RESTART", "exit", None, Some(log_line));
        let one =
            exit("2026-12-20T04:11:02Z n2: index=172 panic: open /tmp/a/n2/fsm.db: no such file");
        let other =
            exit("2026-12-21T23:59:59Z n1: index=9 panic: open /data/n1/fsm.db: no such file");
        assert_eq!(one, other);
        assert_ne!(one, exit("panic: index out of range"));
        let late = cause("LIN", "stale-read", None, Some("x"));
        assert_eq!(late, cause("SSER", "G-single-realtime", None, None));
        assert_ne!(late, cause("DUR", "lost-write", None, None));
    }

    #[test]
    fn what_a_finding_is_about_counts() {
        let plain = |about| cause("ENC-PLAIN", "clear-value", Some(about), Some("whatever"));
        assert_ne!(plain("database"), plain("temporary file"));
        let object = |about| cause("OBJ", "not-linearizable", Some(about), None);
        assert_ne!(object("counter"), object("bank"));
    }

    #[test]
    fn names_in_files_stay() {
        assert_eq!(cause("DUR", "lost-write", None, None).id(), "F-p5ge");
    }
}
