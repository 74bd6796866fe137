//! Detects a history whose arguments or results are in fields other than `:value`.

use super::calls::Call;
use super::reader::Reader;
use super::token::known;
use crate::history::pairs::Outcome;

#[derive(Default)]
pub(crate) struct Valueless {
    /// The line of the first write.
    write_line: Option<u64>,
    has_argument: bool,
    /// The line of the first acknowledged read.
    read_line: Option<u64>,
    has_result: bool,
}

impl Valueless {
    /// Records whether a call has an argument or a result in `:value`. `add_needs_value` is true for sets and counters.
    /// `is_chosen` returns whether the store chose the value of a write, in which case only the response contains the
    /// value.
    #[inline]
    pub fn learn(
        &mut self,
        call: &Call<'_>,
        add_needs_value: bool,
        is_chosen: impl FnOnce() -> bool,
    ) {
        if self.has_argument && self.has_result {
            return;
        }
        let is_write = match call.function {
            Some(known::WRITE | known::PUT | known::ENQUEUE | known::CAS | known::SWAP) => true,
            Some(known::ADD) => add_needs_value,
            _ => false,
        };
        let is_read = matches!(
            call.function,
            Some(known::READ | known::GET | known::DEQUEUE | known::SIZE | known::CONTAINS)
        );
        if is_read && call.outcome == Outcome::Ok {
            self.read_line.get_or_insert(call.line);
            let result = call
                .output
                .pair()
                .map_or(call.output, |[_key, result]| result);
            self.has_result |= !result.is_nil();
        }
        if is_write {
            self.has_argument |= !call.input.is_nil() || is_chosen();
            self.write_line.get_or_insert(call.line);
        }
    }

    /// Returns a line number and an error message if no operation has a value and unknown fields may contain the
    /// values.
    pub fn refused(&self, reader: &Reader) -> Option<(u64, String)> {
        if let (Some(line), Some(fields), false) =
            (self.write_line, reader.unlisted(), self.has_argument)
        {
            let reason = format!(
                "no write has a :value, but the history has the fields {fields}; rename the field that holds the \
                 values to :value"
            );
            return Some((line, reason));
        }
        let (line, fields) = (self.read_line?, reader.unlisted_in_responses()?);
        let reason = format!(
            "no read has a result, but the responses have the fields {fields}; if one of them holds the results, \
             rename it to :value, otherwise remove it"
        );
        (!self.has_result).then_some((line, reason))
    }
}
