//! Checks IDs against the definition of `unique-ids`.

use std::collections::HashSet;

use super::Definition;
use super::operations::{ObjectOperations, Operation};

pub struct Ids<'s>(pub &'s ObjectOperations<'s>);

impl Definition for Ids<'_> {
    fn holds(&self) -> Result<bool, String> {
        let mut ids = HashSet::new();
        for operation in &self.0.operations {
            if operation.function != "generate" {
                return Err(format!(
                    "event {} is not a :generate operation",
                    operation.start
                ));
            }
            if operation.is_ok() && (operation.answer().is_nil() || !ids.insert(operation.answer()))
            {
                return Err(format!(
                    "event {} returned a nil or duplicate ID",
                    operation.start
                ));
            }
        }
        Ok(ids.len() > 1)
    }

    fn shows(
        &self,
        _: Option<&str>,
        pattern: &str,
        operations: &[Option<&Operation>],
    ) -> Option<bool> {
        let ("duplicated", [Some(one), Some(other)]) = (pattern, operations) else {
            return None;
        };
        let are_ok = one.is_ok() && other.is_ok() && one.start != other.start;
        Some(are_ok && !one.answer().is_nil() && one.answer() == other.answer())
    }
}
