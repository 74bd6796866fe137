//! `keyquake check`: checks stored runs and history files.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use elle_rs::history::file::MAGIC;
use keyquake_campaigns::findings::store::replace_verdict;
use keyquake_check::{History, StoredRun};
use keyquake_judge::{Judgement, Verdict};
use keyquake_results::{RunDir, Runs};
use keyquake_runner::with_causes;

use super::history::ModelArg;
use super::history_files::{history_files, of_other_tool};
use crate::cli::CheckArgs;
use crate::exit::{Done, Failure, input};

/// Checks the histories and disks of runs, or standalone history files. Histories from other tools are checked
/// against a model. Returns the worst verdict, and writes only the files that an option asks for.
pub fn check(args: CheckArgs) -> Result<Done, Failure> {
    if args.save {
        return save(&args);
    }
    let subjects = subjects(&args)?;
    let model = args.model.as_deref().map(ModelArg::parse).transpose()?;
    if let [subject] = &subjects[..] {
        return check_one(subject, model.as_ref(), &args);
    }
    let files = [
        ("--certificate", &args.history.certificate),
        ("--diagram", &args.history.picture),
        ("--export", &args.history.export),
    ];
    if let Some((option, _)) = files.iter().find(|(_, file)| file.is_some()) {
        let names: Vec<String> = (subjects.iter())
            .map(|subject| subject.display().to_string())
            .collect();
        return Err(input(anyhow!(
            "{option} writes a single file, but there are {} histories to check; choose one of: {}",
            names.len(),
            names.join(", ")
        )));
    }
    let mut worst = Verdict::Valid;
    for subject in &subjects {
        if !args.json {
            println!("{}:", subject.display());
        }
        if let Done::Judged(verdict) | Done::Stored(verdict) =
            check_one(subject, model.as_ref(), &args)?
        {
            worst = worst.max(verdict);
        }
    }
    Ok(Done::Judged(worst))
}

/// Returns the runs and files to check. With `--model`, runs are resolved to their history files.
fn subjects(args: &CheckArgs) -> Result<Vec<PathBuf>, Failure> {
    let Some(model) = &args.model else {
        let paths = args.subjects.iter().map(PathBuf::from);
        return Ok(paths
            .map(|path| of_other_tool(&path).unwrap_or(path))
            .collect());
    };
    let runs = Runs::at(&args.results.root);
    let files = args
        .subjects
        .iter()
        .map(|subject| history_files(subject, model, &runs));
    Ok(files.collect::<Result<Vec<_>, _>>()?.concat())
}

fn check_one(path: &Path, model: Option<&ModelArg<'_>>, args: &CheckArgs) -> Result<Done, Failure> {
    if let Some(model) = model {
        return super::history::check(path, model, &args.history, args.json);
    }
    let checked_run = if path.is_file() {
        reject_other_tools(path)?;
        let history = History::read(path).map_err(input)?;
        history.judge(&keyquake_check::general_expectations())?
    } else {
        let run_dir = Runs::at(&args.results.root).find(&path.to_string_lossy());
        let run = StoredRun::read(run_dir.map_err(input)?).map_err(input)?;
        run.judge()?.0
    };
    print(&checked_run.judgement, args)?;
    Ok(Done::Judged(checked_run.judgement.verdict))
}

/// Replaces the stored verdicts of runs. A run that fails does not keep the others from being saved.
fn save(args: &CheckArgs) -> Result<Done, Failure> {
    let runs = Runs::at(&args.results.root);
    let dirs: Result<Vec<_>, _> = args.subjects.iter().map(|name| runs.find(name)).collect();
    let mut dirs = dirs.context("--save needs stored runs").map_err(input)?;
    // Campaigns delete the data of old trials, so a list of all runs usually includes some without data.
    if dirs.iter().any(RunDir::has_data) {
        for dir in dirs.extract_if(.., |dir| !dir.has_data()) {
            eprintln!(
                "note: run {} keeps its verdict, because its data was deleted",
                dir.id()
            );
        }
    }
    let (mut worst, mut failure) = (Verdict::Valid, None);
    for dir in dirs {
        if args.subjects.len() > 1 && !args.json {
            println!("{}:", dir.id());
        }
        match save_one(dir, args) {
            Ok(verdict) => worst = worst.max(verdict),
            Err(next) => {
                // The caller prints the last failure.
                if let Some(Failure::Input(error) | Failure::Suite(error)) = failure.replace(next) {
                    eprintln!("error: {}", with_causes(&error));
                }
            }
        }
    }
    failure.map_or(Ok(Done::Stored(worst)), Err)
}

fn save_one(dir: RunDir, args: &CheckArgs) -> Result<Verdict, Failure> {
    let id = dir.id().to_owned();
    let run = StoredRun::read(dir).map_err(input)?;
    let run =
        replace_verdict(run).with_context(|| format!("failed to save the verdict of run {id}"))?;
    super::verdict::print_notes(&run);
    print(&run.judgement, args)?;
    Ok(run.judgement.verdict)
}

fn print(judgement: &Judgement, args: &CheckArgs) -> Result<(), Failure> {
    if args.json {
        println!("{}", serde_json::to_string_pretty(judgement)?);
    } else {
        super::verdict::print_check_result(judgement);
    }
    Ok(())
}

/// Rejects histories from other tools, which cannot be checked without a model.
fn reject_other_tools(path: &Path) -> Result<(), Failure> {
    let mut start = Vec::new();
    let file = File::open(path).map(|file| file.take(MAGIC.len() as u64));
    let is_read = file
        .and_then(|mut file| file.read_to_end(&mut start))
        .is_ok();
    if !is_read || start.is_empty() || MAGIC.starts_with(&start) {
        return Ok(());
    }
    Err(input(anyhow!(
        "{} is not a keyquake history; to check a history from another tool, pass its model: --model register, \
         --model list-append, … (`keyquake check --help` lists all models)",
        path.display()
    )))
}
