//! Groups invariants by area, so that the passed ones take only a few lines.

use keyquake_invariants::Invariant;
use keyquake_terminal::lines::wrapped;

/// Returns the heading under which an invariant is listed.
pub fn area(id: &str) -> &'static str {
    use Invariant::*;
    let Some(invariant) = Invariant::parse(id) else {
        return "Other";
    };
    match invariant {
        Lin | Sser | Obj | GroupAtomic | GroupOrder | Err | Rev | Watch => "Consistency",
        Dur | Avail | RolRestart | Conv => "Recovery",
        RolGate | RolInert | RolHalt | RolRecover | RolCapable | RolRefuse | RolBarrier
        | RolIdempotent | RolStartupRotate | RolMember | RolDowngrade => "Rollout",
        EncPlain | EncNonce | EncNonceForm | EncOpen | EncBoundary | EncKeysSecret | EncEpoch
        | EncRegistry | EncOneWay => "Encryption",
        EncAgree | EncSidecarDurable | EncSidecarMono | EncOrder | EncRotate | EncRetire
        | RetGone | RetRead | RetRefuse | RetId | RwrNew | RwrSame | RwrReplay | RwtSame
        | KmsStart | KmsRun => "Key management",
        SelfHistory | SelfNonempty => "Self-checks",
    }
}

/// Lists invariants by name on at most `lines_max` lines of this width. Those that don't fit are only counted.
pub fn listed(ids: &[&str], width: usize, lines_max: usize) -> Vec<String> {
    let names = Vec::from_iter(ids.iter().map(|id| name_in_list(id)));
    let mut lines = Vec::new();
    for shown in (1..=names.len()).rev() {
        let list = names[..shown].join(", ");
        lines = match names.len() - shown {
            0 => wrapped(&list, width),
            more => wrapped(&format!("{list} and {more} more"), width),
        };
        if lines.len() <= lines_max {
            break;
        }
    }
    lines
}

/// Returns the name without its initial capital, unless it starts with an acronym. It is never split across lines.
fn name_in_list(id: &str) -> String {
    let name = keyquake_invariants::name(id).unwrap_or(id);
    let name = name.replace(' ', "\u{a0}");
    match name.split_at_checked(1) {
        Some((first, rest)) if rest.starts_with(char::is_lowercase) => first.to_lowercase() + rest,
        _ => name,
    }
}
