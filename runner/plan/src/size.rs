//! Sizes in files, written as `"1.5GB"` or `"256MiB"`.

/// Returns the number of bytes, or `None` if the text is not a number with a unit. Units are case-insensitive. `GB` is
/// decimal, whereas `GiB`, `Gi` and `G` are binary.
pub fn parse(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|ch: char| ch.is_ascii_alphabetic())?);
    let (prefix, suffix) = unit.split_at(1);
    let base: u64 = match suffix {
        "b" => 1000,
        "ib" | "i" | "" => 1024,
        _ => return None,
    };
    let factor = base.pow(1 + "kmgt".find(prefix)? as u32);
    let bytes = number.trim_end().parse::<f64>().ok()? * factor as f64;
    (0.0..u64::MAX as f64)
        .contains(&bytes)
        .then_some(bytes.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_fractions_and_both_kinds_of_unit() {
        for (text, bytes) in [
            ("1.5GB", 1_500_000_000),
            ("500MiB", 500 << 20),
            ("2 tb", 2_000_000_000_000),
            ("20G", 20 << 30),
            ("0MB", 0),
        ] {
            assert_eq!(parse(text), Some(bytes), "{text}");
        }
        for text in ["20", "GB", "1,5GB", "-1GB", "1e3GB", "3ms", "99999999TB"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
