//! Opens a history from another tool according to the options of `keyquake check`.

use std::path::Path;

use elle_rs::history::stream::{Format, Reader};

use crate::cli::HistoryArgs;
use crate::exit::{Failure, input};

/// Opens a history, applying `--compare-as-text`.
pub fn open(path: &Path, format: Option<Format>, args: &HistoryArgs) -> Result<Reader, Failure> {
    let reader = Reader::open(path, format).map_err(input)?;
    Ok(if args.compare_as_text {
        reader.compare_as_text()
    } else {
        reader
    })
}

/// Parses the value of `--format`.
pub fn format(name: Option<&str>) -> Result<Option<Format>, Failure> {
    name.map(str::parse).transpose().map_err(input)
}
