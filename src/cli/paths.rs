//! Expands `~` in path arguments. A shell does not do so in `--results=~/runs`, in `6e=~/old` or within quotes.

use std::any::TypeId;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, StringValueParser, TypedValueParser};
use clap::{Arg, Command};
use keyquake_systems::user_path;
use keyquake_trials::binaries::resolve_spec;

/// The value names of the string arguments that may contain a path.
const PATH_VALUES: [&str; 4] = ["PATH", "NODE=FILE", "RUN", "SHARE"];

/// Makes a command and all its subcommands expand their paths.
pub fn with_expanded_paths(command: Command) -> Command {
    command
        .mut_args(with_expansion)
        .mut_subcommands(with_expanded_paths)
}

fn with_expansion(arg: Arg) -> Arg {
    let value_type = arg.get_value_parser().type_id();
    let may_be_path = arg
        .get_value_names()
        .unwrap_or_default()
        .iter()
        .flat_map(|name| name.split('|'))
        .any(|name| PATH_VALUES.contains(&name));
    if value_type == TypeId::of::<PathBuf>() {
        arg.value_parser(PathBufValueParser::new().map(user_path::expand))
    } else if value_type == TypeId::of::<String>() && may_be_path {
        arg.value_parser(StringValueParser::new().map(|spec| resolve_spec(Path::new(""), &spec)))
    } else {
        arg
    }
}
