//! Exports the pages as static files, for a bucket or for CI artifacts.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use keyquake_runner::with_causes;
use rayon::prelude::*;

use super::comparison::{Fact, facts};
use super::index::IndexedRun;
use super::layout::{Medium, Page, with_navigation};
use super::pages;
use super::site::Site;

/// Writes all pages to a directory, which may contain an earlier export, and returns the path of the index page.
pub fn write(site: &Arc<Site>, dir: &Path) -> anyhow::Result<PathBuf> {
    site.read();
    let (overview, _) = site.overview().context("failed to read the runs")?;
    let write = |address: &[&str]| -> anyhow::Result<()> {
        let page = pages::page(site, &overview, address, &[], Medium::Files)?;
        page.map_or(Ok(()), |page| store(dir, address, &page))
    };
    write(&["index.html"])?;
    for finding in &overview.findings {
        let consequences = finding.listed.finding.symptoms.iter().map(|one| one.id());
        for id in consequences.chain([finding.id().to_owned()]) {
            write(&["findings", &format!("{id}.html")])?;
        }
    }
    let runs = site.runs()?;
    let facts = runs.par_iter().map(|run| {
        let written =
            write(&["runs", run.id(), "index.html"]).and_then(|()| copy_files(site, run, dir));
        let facts = written
            .and_then(|()| Ok(facts(&site.open_run(run)?)))
            .unwrap_or_else(|error| {
                eprintln!(
                    "warning: failed to export the page of run {}: {}",
                    run.id(),
                    with_causes(&error)
                );
                Vec::new()
            });
        (run.id(), facts)
    });
    let facts: Vec<(&str, Vec<Fact>)> = facts.collect();
    store(dir, &["runs.html"], &pages::all_in_one(&runs, &facts)?)?;
    Ok(dir.join("index.html"))
}

fn store(dir: &Path, address: &[&str], page: &Page) -> anyhow::Result<()> {
    let path = address
        .iter()
        .fold(dir.to_owned(), |path, part| path.join(part));
    let parent = path.parent().unwrap_or(dir);
    let written = fs::create_dir_all(parent).and_then(|()| fs::write(&path, page.html()));
    written.with_context(|| format!("failed to write {}", path.display()))
}

/// Copies the files that the page of a run links to.
fn copy_files(site: &Site, run: &IndexedRun, dir: &Path) -> anyhow::Result<()> {
    for (name, _) in pages::FILES {
        let Ok(mut file) = site.results.open_file(run.id(), Path::new(name)) else {
            continue;
        };
        let path = dir.join("runs").join(run.id()).join(name);
        let copied = if name == pages::REPORT {
            io::read_to_string(file).and_then(|text| fs::write(&path, with_navigation(&text)))
        } else {
            File::create(&path).and_then(|mut copy| io::copy(&mut file, &mut copy).map(drop))
        };
        copied.with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}
