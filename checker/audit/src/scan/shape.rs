//! Recognizes the byte patterns of encoded canaries, so that most data is ruled out after inspecting 4 of every 24
//! bytes.
//!
//! A canary consists of 32 characters from an alphabet of 32 letters and digits. Each encoding is a sequence of
//! units: one raw byte, two hex digits, a six-character JSON escape, or four base64 characters for three canary
//! characters.
//!
//! A *guess* is an encoding together with the offset in the window at which a unit starts. For each window position and
//! byte value, a table holds the set of consistent guesses. The bitwise AND of these sets gives the guesses that fit
//! the whole window.

use keyquake_formats::canary::CANARY_BYTES;

pub(super) const WINDOW_BYTES: usize = 8;
/// The number of base64 characters that depend solely on the canary, regardless of its alignment.
pub(super) const BASE64_CHARACTERS: usize = 42;
/// The length of the longest encoding, which has a six-character escape for each character.
pub(super) const LONGEST_BYTES: usize = 6 * CANARY_BYTES;

/// The encoding in which a canary appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Spelling {
    Raw,
    /// Hex digits in either case.
    Hex,
    /// Base64 with the standard or the URL-safe alphabet.
    Base64,
    /// JSON with every character escaped, as in `\u0061`.
    JsonEscapes,
}

impl Spelling {
    /// Returns the size of one unit in bytes.
    const fn unit(self) -> usize {
        match self {
            Spelling::Raw => 1,
            Spelling::Hex => 2,
            Spelling::Base64 => 4,
            Spelling::JsonEscapes => 6,
        }
    }

    /// Returns a suffix for messages, such as `, encoded as base64`. It is empty for raw bytes.
    pub(crate) fn message_suffix(self) -> &'static str {
        match self {
            Spelling::Raw => "",
            Spelling::Hex => ", encoded as hex",
            Spelling::Base64 => ", encoded as base64",
            Spelling::JsonEscapes => ", encoded as JSON escapes",
        }
    }
}

/// An encoding, and the offset from the start of the window at which one of its units starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Guess {
    pub(super) spelling: Spelling,
    pub(super) phase: usize,
}

/// Every combination of an encoding and an alignment (a guess). The guess at index `i` corresponds to bit `i` of a
/// guess set.
const GUESSES: [Guess; 13] = {
    let spellings = [
        Spelling::Raw,
        Spelling::Hex,
        Spelling::Base64,
        Spelling::JsonEscapes,
    ];
    let mut all = [Guess {
        spelling: Spelling::Raw,
        phase: 0,
    }; 13];
    let (mut at, mut number) = (0, 0);
    while number < spellings.len() {
        let mut phase = 0;
        while phase < spellings[number].unit() {
            all[at] = Guess {
                spelling: spellings[number],
                phase,
            };
            at += 1;
            phase += 1;
        }
        number += 1;
    }
    all
};

/// A table of the guesses that are consistent with each byte value at each position in the window.
pub(super) struct Shapes {
    places: [[u16; 256]; WINDOW_BYTES],
}

impl Shapes {
    /// Builds the table. If `anything` is false, there is nothing to search for and no window matches.
    pub(super) fn new(anything: bool) -> Shapes {
        let mut masks = [[0; 256]; WINDOW_BYTES];
        for (position, bytes) in masks.iter_mut().enumerate() {
            for byte in 0..=u8::MAX {
                for (bit, guess) in GUESSES.iter().enumerate() {
                    let unit = guess.spelling.unit();
                    let within = (position + unit - guess.phase) % unit;
                    let fits = anything && can_occur_in_unit(guess.spelling, within, byte);
                    bytes[usize::from(byte)] |= u16::from(fits) << bit;
                }
            }
        }
        Shapes { places: masks }
    }

    /// Returns a bit set of the guesses that are consistent with a window.
    #[inline]
    pub(super) fn of(&self, window: &[u8; WINDOW_BYTES]) -> u16 {
        let mask_at = |at: usize| self.places[at][usize::from(window[at])];
        let first_half = mask_at(0) & mask_at(1) & mask_at(2) & mask_at(3);
        if first_half == 0 {
            return 0;
        }
        first_half & mask_at(4) & mask_at(5) & mask_at(6) & mask_at(7)
    }
}

/// Iterates over the guesses in a bit set from [`Shapes::of`].
pub(super) fn guesses(shapes: u16) -> impl Iterator<Item = Guess> {
    let mut left = shapes;
    std::iter::from_fn(move || {
        let guess = GUESSES.get(left.trailing_zeros() as usize)?;
        left &= left - 1;
        Some(*guess)
    })
}

/// Returns whether a byte is in the canary alphabet.
pub(super) fn is_canary_char(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'2'..=b'7')
}

/// Returns whether `byte` can occur at offset `within` of a unit that encodes canary characters.
fn can_occur_in_unit(spelling: Spelling, within: usize, byte: u8) -> bool {
    let mut chars = (0..=u8::MAX).filter(|ch| is_canary_char(*ch));
    match (spelling, within) {
        (Spelling::Raw, _) => is_canary_char(byte),
        (Spelling::Hex, 0) | (Spelling::JsonEscapes, 4) => {
            hex(byte).is_some_and(|high| chars.any(|ch| ch >> 4 == high))
        }
        (Spelling::Hex, _) | (Spelling::JsonEscapes, 5) => hex(byte).is_some(),
        (Spelling::JsonEscapes, within) => byte == br"\u00"[within],
        (Spelling::Base64, within) => sextet(byte).is_some_and(|six| {
            chars.any(|one| {
                let mut next = (0..=u8::MAX).filter(|ch| is_canary_char(*ch));
                next.any(|other| match within {
                    0 => one >> 2 == six,
                    1 => (one & 3) << 4 | other >> 4 == six,
                    2 => (one & 15) << 2 | other >> 6 == six,
                    _ => one & 63 == six,
                })
            })
        }),
    }
}

fn hex(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        b'A'..=b'F' => Some(byte - b'A' + 10),
        _ => None,
    }
}

/// Decodes a character of either base64 alphabet to its six bits.
fn sextet(byte: u8) -> Option<u8> {
    match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

/// A view that decodes bytes according to a guess, starting at a unit boundary.
#[derive(Clone, Copy)]
pub(super) struct Frame<'a> {
    pub(super) bytes: &'a [u8],
    /// The byte offset of decoded character 0.
    pub(super) start: usize,
    pub(super) spelling: Spelling,
}

impl<'a> Frame<'a> {
    /// Returns a view that decodes the window at offset `at` with the encoding and alignment of a guess.
    pub(super) fn of(bytes: &'a [u8], at: usize, guess: Guess) -> Frame<'a> {
        Frame {
            bytes,
            start: at + guess.phase,
            spelling: guess.spelling,
        }
    }

    /// Decodes the character at index `at`, relative to the frame's start. Returns `None` if it is out of bounds or
    /// invalid.
    pub(super) fn char_at(&self, at: isize) -> Option<u8> {
        let byte = |offset: isize| {
            let position = self.start.checked_add_signed(offset)?;
            self.bytes.get(position).copied()
        };
        match self.spelling {
            Spelling::Raw => byte(at),
            Spelling::Hex => Some(hex(byte(2 * at)?)? << 4 | hex(byte(2 * at + 1)?)?),
            Spelling::JsonEscapes => {
                let unit = 6 * at;
                let leads = (0..4).all(|i| byte(unit + i) == Some(br"\u00"[i as usize]));
                let (high, low) = (hex(byte(unit + 4)?)?, hex(byte(unit + 5)?)?);
                leads.then_some(high << 4 | low)
            }
            Spelling::Base64 => {
                let (unit, within) = (4 * at.div_euclid(3), at.rem_euclid(3));
                let one = sextet(byte(unit + within)?)?;
                let other = sextet(byte(unit + within + 1)?)?;
                Some(match within {
                    0 => one << 2 | other >> 4,
                    1 => one << 4 | other >> 2,
                    _ => one << 6 | other,
                })
            }
        }
    }

    /// Fills `into` with the decoded characters from index `first` on, using 0 where decoding fails.
    pub(super) fn decode_chars(&self, first: isize, into: &mut [u8]) {
        let start = self.start.checked_add_signed(first);
        let slice = start.and_then(|start| self.bytes.get(start..start + into.len()));
        match slice.filter(|_| self.spelling == Spelling::Raw) {
            Some(chars) => into.copy_from_slice(chars),
            None => {
                for (offset, ch) in into.iter_mut().enumerate() {
                    *ch = self.char_at(first + offset as isize).unwrap_or(0);
                }
            }
        }
    }

    /// Returns the offset of the first byte that depends solely on the canary, given that the canary starts `before`
    /// characters before the frame.
    pub(super) fn first_character(&self, before: usize) -> Option<usize> {
        let characters = match self.spelling {
            // The base64 character in which the canary starts also has bits of the preceding byte.
            Spelling::Base64 => before * 8 / 6,
            spelling => before * spelling.unit(),
        };
        self.start.checked_sub(characters)
    }

    /// Returns the length in bytes of a canary in this encoding.
    pub(super) fn canary_bytes(&self) -> usize {
        match self.spelling {
            Spelling::Base64 => BASE64_CHARACTERS,
            spelling => spelling.unit() * CANARY_BYTES,
        }
    }
}
