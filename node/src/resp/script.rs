//! The scripts that this store supports. They are recognized by their source text.

const COMPARE_AND_SET: &str = "if redis.call('GET',KEYS[1])==ARGV[1] then \
    redis.call('SET',KEYS[1],ARGV[2]) return 1 else return 0 end";

const TRANSFER: &str = "local from=tonumber(redis.call('GET',KEYS[1]) or ARGV[2]) \
    local to=tonumber(redis.call('GET',KEYS[2]) or ARGV[2]) local amount=tonumber(ARGV[1]) \
    if from<amount then return 0 end \
    redis.call('SET',KEYS[1],string.format('%d',from-amount)) \
    redis.call('SET',KEYS[2],string.format('%d',to+amount)) return 1";

/// A script that is implemented as a native operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    /// Sets a key if it has the expected value.
    CompareAndSet,
    /// Moves an amount between two accounts, unless the source has insufficient funds.
    Transfer,
}

/// Returns the script with this source text, ignoring whitespace.
pub fn find(text: &[u8]) -> Option<Script> {
    let dense = |text: &[u8]| -> Vec<u8> {
        let bytes = text.iter().copied();
        bytes.filter(|byte| !byte.is_ascii_whitespace()).collect()
    };
    let text = dense(text);
    let known = [
        (COMPARE_AND_SET, Script::CompareAndSet),
        (TRANSFER, Script::Transfer),
    ];
    let mut known = known.into_iter();
    known.find_map(|(its, script)| (dense(its.as_bytes()) == text).then_some(script))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_scripts_ignoring_only_whitespace() {
        let spaced = b"if redis.call('GET', KEYS[1]) == ARGV[1] then\n  redis.call('SET', KEYS[1], ARGV[2])\n  return 1\nelse\n  return 0\nend\n";
        assert_eq!(find(spaced), Some(Script::CompareAndSet));
        let lines = TRANSFER.replace(" local ", "\nlocal ");
        assert_eq!(find(lines.as_bytes()), Some(Script::Transfer));
        assert_eq!(find(b"return 1"), None);
    }
}
