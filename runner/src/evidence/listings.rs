//! Runs a store file's `envelopes` command on every disk copy and final disk, and stores its output for the audit.

use std::collections::HashSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use futures_util::future::join_all;
use keyquake_cluster::NodeSpec;
use keyquake_record::{Collection, StoredListing};
use keyquake_systems::KeyInspector;

use crate::environment::Environment;

const LISTINGS_DIR: &str = "evidence/envelopes";
/// The time limit for listing one directory.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Adds the listings to the run's evidence. Call it after the nodes have stopped, so that the command takes no CPU
/// time from them.
pub async fn list_envelopes(environment: &Environment) -> anyhow::Result<()> {
    let inspector = environment.system.key_inspector(&environment.specs);
    let Some(inspector) = inspector.filter(|keys| keys.has_envelopes()) else {
        return Ok(());
    };
    let mut index = environment.folder.read_evidence()?.unwrap_or_default();
    let Some(keys) = &mut index.store_keys else {
        return Ok(());
    };
    let run = environment.folder.path().canonicalize()?;
    let dir = run.join(LISTINGS_DIR);
    fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let nodes = environment
        .specs
        .iter()
        .map(|spec| list_node(&run, &*inspector, spec, &index.collections));
    let mut all = Vec::new();
    for listings in join_all(nodes).await {
        all.extend(listings?);
    }
    all.sort_by_key(|one| one.collection.unwrap_or(usize::MAX));
    keys.listings = Some(all);
    Ok(environment.folder.write_evidence(&index)?)
}

async fn list_node(
    run: &Path,
    inspector: &dyn KeyInspector,
    spec: &NodeSpec,
    collections: &[Collection],
) -> anyhow::Result<Vec<StoredListing>> {
    let mut dirs = Vec::new();
    for (position, collection) in collections.iter().enumerate() {
        let copies = collection.nodes.iter().filter(|copy| copy.node == spec.id);
        dirs.extend(copies.map(|copy| {
            (
                Some(position),
                format!("{}/data/{}", copy.folder, copy.raft_id),
            )
        }));
    }
    // A spare that was never started has no copies, and nothing to list.
    if !dirs.is_empty() {
        let dir = spec.data_dir.strip_prefix(run).unwrap_or(&spec.data_dir);
        dirs.push((None, dir.display().to_string()));
    }
    let (mut listings, mut stored) = (Vec::new(), HashSet::<String>::new());
    for (collection, dir) in dirs {
        let name = collection.map_or("final".to_owned(), |position| format!("{position:03}"));
        let file = format!("{LISTINGS_DIR}/{name}-{}.jsonl", spec.id);
        let started = Instant::now();
        let output = inspector.envelopes(spec, &run.join(&dir), TIMEOUT).await;
        let has_hung = output.is_err() && started.elapsed() >= TIMEOUT;
        let mut lines = 0;
        if let Ok(text) = &output {
            // Consecutive copies mostly hold the same ciphertexts, so storing all lines would take quadratic space.
            let mut new = String::new();
            for line in text.lines().filter(|line| !line.trim().is_empty()) {
                lines += 1;
                if !stored.contains(line) {
                    stored.insert(line.to_owned());
                    new.extend([line, "\n"]);
                }
            }
            fs::write(run.join(&file), new).with_context(|| format!("failed to write {file}"))?;
        }
        listings.push(StoredListing {
            node: spec.id.clone(),
            collection,
            dir,
            file,
            lines,
            error: output.err(),
        });
        if has_hung {
            break;
        }
    }
    Ok(listings)
}
