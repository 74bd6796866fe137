//! Checks rows against the definitions of `sequential` and `adya-g2`.

use std::collections::HashMap;

use super::Definition;
use super::operations::{ObjectOperations, Operation};
use crate::history::stream::{Token, Value};

/// The `adya-g2` model, for one key.
pub struct Inserts<'s>(pub &'s ObjectOperations<'s>);

impl Definition for Inserts<'_> {
    fn holds(&self) -> Result<bool, String> {
        let operations = &self.0.operations;
        if operations
            .iter()
            .any(|operation| operation.function != "insert")
        {
            return Err("the history has operations other than inserts".to_owned());
        }
        match operations
            .iter()
            .filter(|operation| operation.is_ok())
            .count()
        {
            0 => Ok(false),
            1 => Ok(operations.iter().any(Operation::is_failed)),
            _ => Err("two inserts succeeded".to_owned()),
        }
    }

    fn shows(
        &self,
        _: Option<&str>,
        pattern: &str,
        operations: &[Option<&Operation>],
    ) -> Option<bool> {
        let ("G2", [Some(one), Some(other)]) = (pattern, operations) else {
            return None;
        };
        Some(one.start != other.start && one.is_ok() && other.is_ok())
    }
}

/// The `sequential` model.
pub struct Sequential<'s> {
    subject: &'s ObjectOperations<'s>,
    reads: Vec<Read<'s>>,
    /// The start of the first write of each key.
    written: HashMap<Value<'s>, u64>,
}

/// The rows that a read returned for its key, in reverse insertion order.
struct Read<'s> {
    operation: &'s Operation,
    key: Value<'s>,
    is_there: Vec<bool>,
}

impl<'s> Sequential<'s> {
    pub fn new(subject: &'s ObjectOperations<'s>) -> Result<Sequential<'s>, String> {
        let mut reads = Vec::new();
        for operation in subject
            .operations
            .iter()
            .filter(|operation| operation.function != "write")
        {
            let [key, rows] = match operation.answer().pair() {
                _ if operation.function != "read" => {
                    return Err("the history has operations other than reads and writes".to_owned());
                }
                _ if !operation.is_ok() => continue,
                Some(pair) => pair,
                None => {
                    return Err(format!(
                        "the response to the read invoked at event {} does not have the form `[key rows]`",
                        operation.start
                    ));
                }
            };
            let rows = rows.parts().into_iter().flatten();
            let is_there = rows.map(|row| row.token() != Token::Nil).collect();
            reads.push(Read {
                operation,
                key,
                is_there,
            });
        }
        // Iterate in reverse so that the earliest write of each key wins in the map.
        let writes = subject
            .operations
            .iter()
            .rev()
            .filter(|one| one.function == "write");
        let written = writes.map(|write| (write.asked(), write.start)).collect();
        Ok(Sequential {
            subject,
            reads,
            written,
        })
    }

    /// Returns whether a write of the key started before the read completed.
    fn is_written(&self, read: &Read<'s>) -> bool {
        self.written
            .get(&read.key)
            .is_some_and(|&start| start < read.operation.stop)
    }
}

impl Read<'_> {
    fn is_empty(&self) -> bool {
        !self.is_there.contains(&true)
    }

    fn is_out_of_order(&self) -> bool {
        self.is_there.windows(2).any(|pair| pair == [true, false])
    }
}

impl Definition for Sequential<'_> {
    fn holds(&self) -> Result<bool, String> {
        let wrong = self
            .reads
            .iter()
            .find(|read| read.is_out_of_order() || (!read.is_empty() && !self.is_written(read)));
        match wrong {
            Some(read) => Err(format!(
                "the read invoked at event {} returned a row but missed an earlier one, or returned rows that had not \
                 been written",
                read.operation.start
            )),
            None => Ok(self
                .reads
                .iter()
                .any(|read| read.is_there.ends_with(&[true, true]))),
        }
    }

    fn shows(
        &self,
        key: Option<&str>,
        pattern: &str,
        operations: &[Option<&Operation>],
    ) -> Option<bool> {
        let [Some(operation)] = operations else {
            return None;
        };
        let read = self.reads.iter().find(|read| {
            let spelled = read.key.display(self.subject.symbols).to_string();
            read.operation.start == operation.start && Some(&*spelled) == key
        });
        match pattern {
            "out-of-order" => Some(read.is_some_and(Read::is_out_of_order)),
            "unexpected" => {
                Some(read.is_some_and(|read| !read.is_empty() && !self.is_written(read)))
            }
            _ => None,
        }
    }
}
