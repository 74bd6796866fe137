//! The number of random histories to generate when comparing a checker with an exhaustive search.

/// Returns `default`, or 25 times as many under `./test --slow`. `KEYQUAKE_ROUNDS` overrides both.
pub fn rounds(default: u32) -> u32 {
    if let Ok(rounds) = std::env::var("KEYQUAKE_ROUNDS") {
        rounds.parse().expect("KEYQUAKE_ROUNDS is a number")
    } else if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        25 * default
    } else {
        default
    }
}
