//! Validates a store file. Errors in templates include the line number.

use std::path::PathBuf;

use keyquake_cluster::{NodeAddresses, node_name};
use keyquake_operator::CATALOGUE;
use reqwest::header::{HeaderName, HeaderValue};

use super::file::{Can, FORMAT, LeaderQuery, Lookup, Members, NodeQuery, Speaks, StoreFile, Task};
use super::launch::launch;
use super::names::{BUILT_IN_NAMES, COPY, NodeKeys, NodeText, names};
use super::text::{Names, fill};
use crate::facts::CLUSTER_SIZES;

/// Validates a store file. `text` is its source, which is used to find the line of an unknown placeholder.
pub(super) fn check(file: &StoreFile, text: Option<&str>) -> Result<(), String> {
    check_configuration(file, text)?;
    if let (Some(settings), Some(configured)) = (&file.snapshot_every, file.with_snapshot_every(1))
    {
        settings
            .check(&file.values)
            .and_then(|()| check_configuration(&configured, text))
            .map_err(|error| format!("[snapshot-every]: {error}"))?;
    }
    for (name, variant) in &file.variants {
        let in_variant = |error: String| format!("[variants.{name}]: {error}");
        if !is_identifier(name) {
            let error = "the name must consist of lowercase letters, digits and `-`";
            return Err(in_variant(error.to_owned()));
        }
        let mut overridden = variant.values.keys();
        if let Some(value) = overridden.find(|value| !file.values.contains_key(*value)) {
            return Err(in_variant(format!(
                "`{value}` has no default for the variant to override; add it to [values]"
            )));
        }
        check_configuration(&file.with_variant(variant), text).map_err(in_variant)?;
    }
    Ok(())
}

fn is_identifier(text: &str) -> bool {
    let is_allowed = |one: char| one.is_ascii_lowercase() || one.is_ascii_digit() || one == '-';
    !text.is_empty() && text.chars().all(is_allowed)
}

/// Validates everything in a store file except its variants.
fn check_configuration(file: &StoreFile, text: Option<&str>) -> Result<(), String> {
    let ensure = |holds: bool, error: &str| if holds { Ok(()) } else { Err(error.to_owned()) };
    if file.format != FORMAT {
        return Err(format!(
            "the file has format {}, but this version of keyquake only reads format {FORMAT}",
            file.format
        ));
    }
    ensure(
        is_identifier(&file.name),
        "`name` must consist of lowercase letters, digits and `-`",
    )?;
    ensure(
        !file.ports.is_empty() && file.ports.iter().all(|port| is_identifier(port)),
        "`ports` must list the names of a node's ports in lowercase, for example [\"client\"]",
    )?;
    ensure(
        file.nodes.iter().all(|size| CLUSTER_SIZES.contains(size)),
        "`nodes` must list cluster sizes from 1 to 9, for example [1] for a store without replication",
    )?;
    let is_command = |argv: &Vec<String>| argv.first().is_some_and(|first| !first.is_empty());
    ensure(
        is_command(&file.start.command) && file.start.beside.iter().all(is_command),
        "[start] has an empty command; its first element must be a program, such as \"{binary}\"",
    )?;
    let is_file = |name: &String| !name.is_empty() && !name.contains('/') && name != "..";
    ensure(
        file.files.keys().all(is_file),
        "a name in [files] must not contain `/`, because files are written directly to {files} or {data}",
    )?;
    ensure(
        file.raft_log
            .as_ref()
            .is_none_or(|log| !log.has_blank_pattern()),
        "[raft-log] has a pattern that matches everything; give part of a path or message, or remove the field",
    )?;
    check_clients(file)?;
    check_values(file)?;
    check_encryption(file)?;
    ensure(
        (1..=3600).contains(&file.start.timeout.as_secs()),
        "`timeout` in [start] must be from 1s to 1h",
    )?;
    ensure(
        file.envelopes().is_none_or(is_command),
        "`envelopes` in [encryption] has an empty command",
    )?;
    for request in &file.init {
        ensure(
            request.ask.is_some() != request.command.as_ref().is_some_and(is_command),
            "each [[init]] needs either `ask` or `command`",
        )?;
    }
    for (name, value) in &file.headers {
        ensure(
            HeaderName::try_from(name).is_ok() && HeaderValue::try_from(value).is_ok(),
            &format!("`{name}` in [headers] is not a valid HTTP header"),
        )?;
    }
    check_unpromised_faults(file)?;
    ensure(
        file.transfer.is_none() || file.leader.is_some(),
        "[transfer] needs [leader], which proves that the leader changed",
    )?;
    if let Some(LeaderQuery { itself, names, .. }) = &file.leader {
        ensure(
            itself.is_some() != names.is_some(),
            "[leader] needs either `itself` (the queried node is the leader) or `names` (the response identifies \
             the leader)",
        )?;
    }
    for (location, query) in queries(file) {
        let port = query.port.as_ref();
        let kinds = [
            query.url.is_some(),
            query.redis.is_some(),
            query.command.is_some(),
        ];
        ensure(
            kinds.into_iter().filter(|is_set| *is_set).count() == 1,
            &format!("{location} needs exactly one of `url`, `redis` and `command`"),
        )?;
        ensure(
            query.command.as_ref().is_none_or(is_command),
            &format!("{location} has an empty command"),
        )?;
        ensure(
            port.is_none_or(|port| file.ports.contains(port)),
            &format!("{location} refers to a port that is not in `ports`"),
        )?;
    }
    let is_wrong = |(_, task): &(String, &Task)| task.ask.is_some() == task.command.is_some();
    if let Some((location, _)) = tasks(file).find(is_wrong) {
        return Err(format!("{location} needs either `ask` or `command`"));
    }
    check_names(file).map_err(|(name, known)| {
        let line = text
            .and_then(|text| line_of(text, &name))
            .map_or_else(String::new, |line| format!("line {line}: "));
        format!("{line}unknown placeholder {{{name}}}; available here: {known}")
    })
}

/// Rejects names in `[values]` and `[[init]]` that no template could refer to, or that are already in use.
fn check_values(file: &StoreFile) -> Result<(), String> {
    let values = file.values.keys().map(|name| ("[values]", name));
    for (section, name) in values.chain(init_names(file).map(|name| ("[[init]]", name))) {
        if !is_identifier(name) || !name.starts_with(|first: char| first.is_ascii_lowercase()) {
            return Err(format!(
                "`{name}` in {section} must start with a letter and consist of lowercase letters, digits and `-`"
            ));
        }
        if BUILT_IN_NAMES.contains(&name.as_str())
            || file.ports.contains(name)
            || file.all.contains_key(name)
        {
            return Err(format!(
                "`{name}` in {section} is already a placeholder; choose another name"
            ));
        }
    }
    Ok(())
}

/// Returns the placeholders that `[[init]]` defines.
fn init_names(file: &StoreFile) -> impl Iterator<Item = &String> {
    file.init.iter().flat_map(|request| request.names.keys())
}

fn check_encryption(file: &StoreFile) -> Result<(), String> {
    if file.rotation().is_some() && file.active_key().is_none() {
        return Err(
            "`rotate` in [encryption] needs `active-key`, which proves that the key changed"
                .to_owned(),
        );
    }
    if file
        .active_key()
        .is_some_and(|query| !query.version.is_empty() && !query.version.starts_with('/'))
    {
        return Err(
            "`version` of `active-key` must be a JSON pointer, such as \"/term\"".to_owned(),
        );
    }
    for name in file.encryption.iter().flat_map(|one| &one.secrets) {
        if !file.values.contains_key(name) && init_names(file).all(|known| known != name) {
            return Err(format!(
                "the secret `{name}` in [encryption] must be a name from [[init]] or [values]"
            ));
        }
    }
    Ok(())
}

fn check_unpromised_faults(file: &StoreFile) -> Result<(), String> {
    for (fault, reason) in &file.promises.may_not_survive {
        if let Err(error) = CATALOGUE.family(fault) {
            return Err(format!("`may-not-survive` in [promises]: {error}"));
        }
        if reason.trim().is_empty() {
            return Err(format!(
                "`may-not-survive` in [promises] needs a reason for `{fault}`"
            ));
        }
    }
    Ok(())
}

fn check_clients(file: &StoreFile) -> Result<(), String> {
    let clients = &file.clients;
    if clients
        .port
        .as_ref()
        .is_some_and(|port| !file.ports.contains(port))
    {
        return Err("[clients] refers to a port that is not in `ports`".to_owned());
    }
    match (&clients.speaks, &clients.command) {
        (Some(_), None) if clients.can.is_empty() => Ok(()),
        (Some(speaks), None) if *speaks != Speaks::Redis => Err(
            "`can` in [clients] only applies to adapters and to `speaks = \"redis\"`; remove it".to_owned(),
        ),
        (None, Some(argv)) if argv.is_empty() => {
            Err("`command` in [clients] is empty; set it to the adapter's command, for example [\"python3\", \
                 \"adapter.py\"]".to_owned())
        }
        (Some(_), None) | (None, Some(_)) if ![Can::Read, Can::Write].iter().all(|one| clients.can.contains(one)) => {
            Err("`can` in [clients] needs at least \"read\" and \"write\"".to_owned())
        }
        (None, Some(_)) if [Can::Swap, Can::Objects, Can::Streams].iter().any(|one| clients.can.contains(one)) => {
            Err("`can` in [clients] may only list \"read\", \"write\", \"cas\" and \"txn\" for an adapter".to_owned())
        }
        (Some(_), None) | (None, Some(_)) => Ok(()),
        _ => Err(
            "[clients] needs either `speaks`, for built-in clients, or `command`, for an adapter".to_owned(),
        ),
    }
}

/// Returns `[after-start]`, `rotate` and `reencrypt`, which have the format of tasks, each with its location in the file.
fn hooks(file: &StoreFile) -> impl Iterator<Item = (String, &Task)> {
    [
        ("[after-start]", file.after_start.as_ref()),
        ("`rotate` in [encryption]", file.rotation()),
        ("`reencrypt` in [encryption]", file.reencryption()),
    ]
    .into_iter()
    .filter_map(|(location, task)| Some((location.to_owned(), task?)))
}

/// Returns all tasks, hooks and requests to the leader, each with its location in the file.
fn tasks(file: &StoreFile) -> impl Iterator<Item = (String, &Task)> {
    let tasks = file.tasks.iter();
    let tasks = tasks.map(|(name, task)| (format!("[tasks.{name}]"), task));
    let requests = file.members.iter().flat_map(Members::requests);
    tasks
        .chain(hooks(file))
        .chain(
            file.transfer
                .iter()
                .map(|task| ("[transfer]".to_owned(), task)),
        )
        .chain(requests.map(|(change, task)| (format!("`{change}` in [members]"), task)))
}

/// Returns all queries, each with its location in the file.
fn queries(file: &StoreFile) -> Vec<(String, &NodeQuery)> {
    let ready = file
        .ready
        .iter()
        .map(|ready| ("[ready]".to_owned(), &ready.ask));
    let leader = file
        .leader
        .iter()
        .map(|leader| ("[leader]".to_owned(), &leader.ask));
    let tasks = tasks(file).flat_map(|(location, task)| {
        let first = task.first.iter().map(|first| &first.ask);
        let all = first.chain(&task.ask);
        all.map(move |query| (location.clone(), query))
    });
    let find = file.members.iter();
    let find = find.map(|members| ("`find` in [members]".to_owned(), &members.find.ask));
    let init = file
        .init
        .iter()
        .filter_map(|request| Some(("[[init]]".to_owned(), request.ask.as_ref()?)));
    let active_key = file
        .active_key()
        .map(|query| ("`active-key` in [encryption]".to_owned(), &query.ask));
    ready
        .chain(leader)
        .chain(tasks)
        .chain(find)
        .chain(init)
        .chain(active_key)
        .collect()
}

/// Returns true if any query or hook runs a command.
pub(super) fn has_query_commands(file: &StoreFile) -> bool {
    queries(file)
        .iter()
        .any(|(_, query)| query.command.is_some())
        || hooks(file).any(|(_, task)| task.command.is_some())
        || file.transfer.iter().any(|task| task.command.is_some())
        || file.init.iter().any(|request| request.command.is_some())
}

/// Returns the parts of a query that may contain placeholders.
fn texts(query: &NodeQuery) -> impl Iterator<Item = &String> {
    let args = query.command.iter().flatten();
    query.url.iter().chain(&query.send).chain(args)
}

/// Fills in every template for a dummy cluster. On failure, returns the unknown placeholder and the list of known ones.
fn check_names(file: &StoreFile) -> Result<(), (String, String)> {
    let nodes = (0..2).map(|index| NodeText {
        id: node_name(index),
        number: index + 1,
        addresses: NodeAddresses {
            ip: [127, 0, 0, 1].into(),
            ports: file.ports.iter().map(|port| (port.clone(), 1)).collect(),
        },
        data_dir: PathBuf::new(),
        files: PathBuf::new(),
        program: PathBuf::from("program"),
        is_member: true,
    });
    let nodes: Vec<_> = nodes.collect();
    let mut known = match names(file, &nodes, 0, Some(NodeKeys::FIRST)) {
        Ok(names) => names,
        Err(name) => {
            return Err((
                name,
                "{id}, {number}, {ip} and the ports, because this template is expanded for each node"
                    .to_owned(),
            ));
        }
    };
    let unknown_in = |known: &Names, name: String| {
        let all: Vec<_> = known
            .keys()
            .filter(|name| !name.starts_with("n2."))
            .map(|name| format!("{{{name}}}"))
            .collect();
        (name, all.join(", "))
    };
    for node_index in 0..2 {
        launch(file, &nodes, node_index, Some(NodeKeys::FIRST))
            .map_err(|name| unknown_in(&known, name))?;
    }
    for alone in file.files.values().filter_map(|file| file.alone.as_ref()) {
        fill(alone, &known).map_err(|name| unknown_in(&known, name))?;
    }
    // The nodes start before `[[init]]` runs, so only the templates below can use its placeholders.
    for request in &file.init {
        known = check_lookup(&request.lookup(), known.clone())
            .map_err(|name| unknown_in(&known, name))?;
    }
    let unknown = |name: String| unknown_in(&known, name);
    let mut with_copy = known.clone();
    with_copy.insert(COPY.to_owned(), String::new());
    for arg in file.envelopes().into_iter().flatten() {
        fill(arg, &with_copy).map_err(|name| unknown_in(&with_copy, name))?;
    }
    let active_key = file
        .active_key()
        .into_iter()
        .flat_map(|query| texts(&query.ask).chain([&query.version]));
    let term = file.leader.iter().flat_map(|leader| &leader.term);
    for text in active_key.chain(term).chain(file.headers.values()) {
        fill(text, &known).map_err(unknown)?;
    }
    let mut with_leader = known.clone();
    with_leader.extend(nodes[0].names_as("leader"));
    for task in file.tasks.values().chain(hooks(file).map(|(_, task)| task)) {
        check_task(task, known.clone()).map_err(unknown)?;
    }
    if let Some(task) = &file.transfer {
        check_task(task, with_leader.clone()).map_err(|name| unknown_in(&with_leader, name))?;
    }
    if let Some(members) = &file.members {
        let found = check_lookup(&members.find, with_leader.clone()).map_err(unknown)?;
        for (_, task) in members.requests() {
            check_task(task, found.clone()).map_err(unknown)?;
        }
        for arg in &members.joins {
            fill(arg, &known).map_err(unknown)?;
        }
    }
    let ready_queries = file.ready.iter().map(|ready| &ready.ask);
    let leader_queries = file.leader.iter().map(|leader| &leader.ask);
    let query_texts = ready_queries.chain(leader_queries).flat_map(texts);
    let leader = file.leader.iter();
    let compared = leader
        .flat_map(|one| one.itself.iter().chain(&one.names))
        .flatten()
        .flat_map(|(left, right)| [left, right]);
    let commands = file.clients.command.iter().flatten();
    let ready = file.ready.iter().flat_map(|ready| &ready.any).flatten();
    for text in ready.flat_map(|(left, right)| [left, right]) {
        fill(text, &with_leader).map_err(unknown)?;
    }
    for text in query_texts.chain(compared).chain(commands) {
        fill(text, &known).map_err(unknown)?;
    }
    Ok(())
}

/// Fills in the templates of a task. On failure, returns the unknown placeholder.
fn check_task(task: &Task, mut known: Names) -> Result<(), String> {
    if let Some(first) = &task.first {
        known = check_lookup(first, known)?;
    }
    let query_texts = task.ask.iter().flat_map(texts);
    let mut all = query_texts.chain(task.command.iter().flatten());
    all.try_for_each(|text| fill(text, &known).map(drop))
}

/// Fills in the templates of a lookup, and returns all placeholders that are defined once the lookup has run.
fn check_lookup(lookup: &Lookup, mut known: Names) -> Result<Names, String> {
    let mut all = texts(&lookup.ask).chain(lookup.names.values());
    all.try_for_each(|text| fill(text, &known).map(drop))?;
    let names = lookup.names.keys().cloned();
    known.extend(names.map(|name| (name, String::new())));
    Ok(known)
}

/// Returns the 1-based number of the first line that contains this placeholder and is not a comment.
pub(super) fn line_of(text: &str, name: &str) -> Option<usize> {
    let placeholder = format!("{{{name}}}");
    let index = text
        .lines()
        .position(|line| line.contains(&placeholder) && !line.trim_start().starts_with('#'))?;
    Some(index + 1)
}
