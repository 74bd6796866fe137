//! `keyquake serve`: the stored runs as web pages.

use std::sync::Arc;

use keyquake_serve::site::Site;
use keyquake_serve::{export, server};

use crate::cli::ServeArgs;
use crate::exit::{Done, Failure, input};

/// Answers requests until it is ended, or writes all pages into a folder.
pub fn serve(args: &ServeArgs) -> Result<Done, Failure> {
    let site = Arc::new(Site::open(&args.results.root, &args.known).map_err(input)?);
    if let Some(folder) = &args.write {
        println!("{}", export::write(&site, folder)?.display());
        return Ok(Done::Fine);
    }
    // The runs are read before a browser asks for them.
    site.overview();
    match server::serve(&site, args.port, |address| println!("{address}"))? {}
}
