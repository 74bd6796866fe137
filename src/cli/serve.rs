//! The options of `keyquake serve`.

use std::path::PathBuf;

use clap::Args;

use super::findings::known_findings;
use super::shared::ResultsArgs;

#[derive(Args)]
pub struct ServeArgs {
    /// The local port to listen on; 0 selects a free port
    #[arg(long, value_name = "N", default_value_t = 8077)]
    pub port: u16,
    /// Write the pages to this directory as static files and exit
    #[arg(long, value_name = "DIR", conflicts_with = "port")]
    pub write: Option<PathBuf>,
    /// The file of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
}
