//! Parses the numbers and timestamps in histories.

/// A timestamp as an integer part and a fractional part in billionths. It is meaningful only for comparison.
pub(super) type Timestamp = (i64, u32);

/// Parses an integer that fits in 64 bits. Accepts the `N` suffix that Clojure adds to big integers.
#[inline]
pub(super) fn whole(token: &[u8]) -> Option<i64> {
    let (negative, digits) = match token {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    let digits = digits.strip_suffix(b"N").unwrap_or(digits);
    if digits.is_empty() {
        return None;
    }
    let mut number: i64 = 0;
    for &digit in digits {
        let digit = i64::from(digit.wrapping_sub(b'0'));
        if digit > 9 {
            return None;
        }
        // Accumulate a negative number, so that `i64::MIN` does not overflow.
        number = number.checked_mul(10)?.checked_sub(digit)?;
    }
    if negative {
        Some(number)
    } else {
        number.checked_neg()
    }
}

/// Parses an integer, also accepting decimal notation such as `1.0`, `5e2` and `50.00M`.
#[inline]
pub(super) fn number(token: &[u8]) -> Option<i64> {
    match whole(token) {
        Some(number) => Some(number),
        None => decimal(token),
    }
}

/// Parses an integer in decimal notation. This is a separate function to keep the common path for plain integers
/// short.
#[cold]
fn decimal(token: &[u8]) -> Option<i64> {
    let (sign, digits) = match token {
        [b'-', digits @ ..] => (&b"-"[..], digits),
        [b'+', digits @ ..] => (&b""[..], digits),
        digits => (&b""[..], digits),
    };
    if !digits.first()?.is_ascii_digit() {
        return None;
    }
    let digits = digits.strip_suffix(b"M").unwrap_or(digits);
    let at = digits.iter().position(|byte| matches!(byte, b'e' | b'E'));
    let (mantissa, exponent) = match at {
        Some(at) => (&digits[..at], whole(&digits[at + 1..])?),
        None => (digits, 0),
    };
    let point = mantissa
        .iter()
        .position(|&byte| byte == b'.')
        .unwrap_or(mantissa.len());
    let fraction = mantissa.get(point + 1..).unwrap_or_default();
    let mut digits = [sign, &mantissa[..point], fraction].concat();
    if !digits[sign.len()..].iter().all(u8::is_ascii_digit) {
        return None;
    }
    if digits[sign.len()..].iter().all(|&digit| digit == b'0') {
        return Some(0);
    }
    let mut zeros = exponent.checked_sub(fraction.len() as i64)?;
    while zeros < 0 && digits.last() == Some(&b'0') {
        digits.pop();
        zeros += 1;
    }
    // A 64-bit integer has at most 18 trailing zeros.
    if !(0..=18).contains(&zeros) {
        return None;
    }
    digits.resize(digits.len() + zeros as usize, b'0');
    whole(&digits)
}

/// Parses a timestamp, which is either a number (of seconds, for example) or a date such as
/// `2025-03-01T12:00:05.25Z`.
pub(super) fn moment(text: &str) -> Option<Timestamp> {
    let bytes = text.trim().as_bytes();
    if let Some(integer) = number(bytes) {
        return Some((integer, 0));
    }
    const DATE: &[u8] = b"0000-00-00?00:00:00";
    let is_date = |bytes: &[u8]| {
        bytes.iter().zip(DATE).all(|(&byte, &form)| match form {
            b'0' => byte.is_ascii_digit(),
            b'?' => true,
            sign => byte == sign,
        })
    };
    let (front, rest) = match bytes.split_at_checked(DATE.len()) {
        Some((date, rest)) if is_date(date) => {
            let digits = date.iter().copied().filter(u8::is_ascii_digit);
            (whole(&digits.collect::<Vec<u8>>())?, rest)
        }
        _ => {
            let point = bytes.iter().position(|&byte| byte == b'.')?;
            let is_number = bytes[point + 1..].iter().all(u8::is_ascii_digit);
            let front = whole(&bytes[..point]).filter(|&front| is_number && front >= 0)?;
            (front, &bytes[point..])
        }
    };
    let fraction = match rest {
        [b'.' | b',', fraction @ ..] => fraction,
        _ => &[],
    };
    let digits = fraction
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .map(|byte| u32::from(byte - b'0'));
    let billionths = digits.chain(std::iter::repeat(0)).take(9);
    Some((front, billionths.fold(0, |all, digit| all * 10 + digit)))
}
