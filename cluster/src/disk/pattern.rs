//! File patterns, which match the end of a path. `*` matches any characters.

/// Checks whether a path matches the pattern `end`.
pub fn ends_with(path: &str, end: &str) -> bool {
    let mut rest = path;
    let mut parts = end.rsplit('*');
    if let Some(last) = parts.next() {
        let Some(before) = rest.strip_suffix(last) else {
            return false;
        };
        rest = before;
    }
    parts.all(|part| match rest.rfind(part) {
        Some(at) => {
            rest = &rest[..at];
            true
        }
        None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_path_suffix() {
        assert!(ends_with("data/n1/fsm.db", "fsm.db"));
        assert!(ends_with("data/n1/journal/17", "journal/*"));
        assert!(ends_with("data/n1/journal/17", "*"));
        assert!(ends_with("keys/a.json.tmp", "a.*.tmp"));
        assert!(!ends_with("data/n1/fsm.db", "raft.db"));
        assert!(!ends_with("keys/a.json", "b*.json"));
    }
}
