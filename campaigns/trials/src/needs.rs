//! What trials need of a machine, and what this one lacks.

use std::collections::BTreeMap;

use keyquake_cluster::{
    Groups, NetworkMode, allow_own_networks, can_lose_power, check_clocks, check_devices,
    enter_own_mounts,
};
use keyquake_docker::{Engine, ImageSource};
use keyquake_nemesis::FaultKind;
use keyquake_plan::{Plan, Programs};
use serde::Serialize;

/// A fault or a plan with its needs.
pub struct Needs {
    pub what: String,
    links: bool,
    switch: bool,
    groups: bool,
    power: bool,
    disks: bool,
    clocks: bool,
    containers: bool,
}

/// A reason why some trials can't run here.
#[derive(Debug, Serialize)]
pub struct MissingNeed {
    /// The faults, plans or programs.
    pub what: Vec<String>,
    pub why: String,
}

impl Needs {
    /// The needs of a fault on processes.
    pub fn of_fault(kind: &FaultKind) -> Needs {
        Needs {
            what: kind.name.to_owned(),
            links: kind.needs_links,
            switch: kind.needs_switch,
            groups: kind.needs_groups,
            power: kind.needs_power,
            disks: kind.needs_disks,
            clocks: kind.needs_clocks,
            containers: false,
        }
    }

    pub fn of_containers() -> Needs {
        Needs {
            what: "docker".to_owned(),
            links: false,
            switch: false,
            groups: false,
            power: false,
            disks: false,
            clocks: false,
            containers: true,
        }
    }

    pub fn of_plan(name: &str, plan: &Plan) -> Needs {
        let is_process = plan.cluster.runtime.is_process();
        Needs {
            what: name.to_owned(),
            links: is_process && plan.needs_links(),
            switch: is_process && plan.needs_switch(),
            groups: is_process && plan.needs_groups(),
            power: is_process && plan.needs_power(),
            disks: plan.mounts_disks(),
            clocks: is_process && plan.needs_clocks(),
            containers: !is_process,
        }
    }
}

impl MissingNeed {
    /// The releases that no program was given for; `None` without any.
    pub fn programs(releases: Vec<String>) -> Option<MissingNeed> {
        (!releases.is_empty()).then(|| MissingNeed {
            what: releases,
            why: "there is no program for these releases".to_owned(),
        })
    }
}

/// What this machine lacks. Call it before any thread is started: this process gets namespaces of its own.
pub fn missing(needs: &[Needs], programs: &Programs) -> anyhow::Result<Vec<MissingNeed>> {
    let links = allow_own_networks(NetworkMode::Auto)?
        .capabilities()
        .why_not;
    let links = links.map(|why| format!("no network namespaces: {why}"));
    let switch = check_devices().err();
    let switch = switch.map(|error| format!("no packet switch: {error}"));
    let groups = Groups::possible().err();
    let groups = groups.map(|error| format!("no control groups: {error}"));
    let power = (!can_lose_power()).then(|| {
        "no disks that lose their power: they take /dev/fuse and the right to mount".into()
    });
    let disks = enter_own_mounts().err().map(|error| error.to_string());
    let clocks = check_clocks().err().map(|error| error.to_string());
    let containers = match needs.iter().any(|one| one.containers) {
        true => engine_error()?,
        false => None,
    };
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in needs {
        let lacks = [
            (one.links, &links),
            (one.switch, &switch),
            (one.groups, &groups),
            (one.power, &power),
            (one.disks && !one.power, &disks),
            (one.clocks, &clocks),
            (one.containers, &containers),
        ];
        for why in lacks
            .into_iter()
            .filter_map(|(is_needed, why)| why.as_ref().filter(|_| is_needed))
        {
            all.entry(why.clone()).or_default().push(one.what.clone());
        }
    }
    for (_, source) in programs.all() {
        if let ImageSource::Program(path) = source
            && !path.is_file()
        {
            let none = all.entry("there is no such program".to_owned());
            none.or_default().push(path.display().to_string());
        }
    }
    let all = all.into_iter();
    Ok(all.map(|(why, what)| MissingNeed { what, why }).collect())
}

/// Why there is no engine for containers.
fn engine_error() -> anyhow::Result<Option<String>> {
    let runtime = tokio::runtime::Runtime::new()?;
    let found = runtime.block_on(Engine::find());
    Ok(found.err().map(|error| error.to_string()))
}
