//! Tests properties of generated operator schedules over many seeds and initial clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use keyquake_nemesis::{
    FaultKind, KILL, PARTITION_HALVES, PARTITION_ONE, PAUSE, PlannedFault, RESTART, Target, Until,
    validate,
};
use keyquake_operator::{
    CATALOGUE, Call, CallRequest, EpochChoice, InitialCluster, Member, MemberChange, Mistake, ROLL,
    Release, Roll, SAVE, Setup, Switch, expected_outcomes, generate,
};
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeSeed};

/// A plan that contains only faults.
#[derive(Serialize, Deserialize)]
struct Plan {
    #[serde(default, deserialize_with = "faults")]
    faults: Vec<PlannedFault>,
}

fn faults<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PlannedFault>, D::Error> {
    CATALOGUE.deserialize(deserializer)
}

fn parse(text: &str) -> Result<Vec<PlannedFault>, toml::de::Error> {
    Ok(toml::from_str::<Plan>(text)?.faults)
}

fn to_toml(schedule: &[PlannedFault]) -> String {
    let faults = schedule.to_vec();
    toml::to_string(&Plan { faults }).unwrap()
}

/// An epoch that does not fit in 16 bits.
const WIDE_EPOCH: u32 = 70_000;
const SHORT: Duration = Duration::from_secs(29);
const TRIAL: Duration = Duration::from_secs(40);
const LONG: Duration = Duration::from_secs(90);
const KINDS: [&[&FaultKind]; 4] = [
    &[&KILL],
    &[&PARTITION_ONE, &PARTITION_HALVES],
    &[&PAUSE],
    &[&RESTART],
];

fn beginning(setups: Vec<Setup>, calls: &[Call]) -> InitialCluster {
    InitialCluster {
        setups,
        spares: 1,
        collides: false,
        calls: calls.to_vec(),
        releases: Vec::from_iter(
            Release::ALL
                .into_iter()
                .filter(|release| *release <= Release::DEFAULT),
        ),
        replaces_since: Release::R5D,
        refuses_downgrades: true,
        snapshot_every: Some(500),
        snapshot_within: None,
        tests_guards: false,
        filter: None,
        without: Vec::new(),
        tried: BTreeMap::new(),
    }
}

/// Adds a tested outcome, which makes the generator treat the schedule as a campaign trial.
fn as_trial(mut initial: InitialCluster) -> InitialCluster {
    initial.tried.insert("resync: accepted twice".to_owned(), 1);
    initial
}

/// Returns a cluster at each encryption stage, and one with mixed releases.
fn initial_clusters() -> Vec<InitialCluster> {
    use Call::{Bootstrap, EnableRaftEnvelope, EnableStorageEnvelope};
    let mixed = vec![
        Setup::bare(Release::R6A),
        Setup::bare(Release::R6B),
        Setup::bare(Release::R6B),
    ];
    vec![
        beginning(vec![Setup::bare(Release::R6F); 3], &[]),
        beginning(vec![Setup::bare(Release::R5D); 3], &[]),
        beginning(mixed, &[]),
        beginning(vec![Setup::full(Release::R6B); 3], &[Bootstrap]),
        InitialCluster {
            replaces_since: Release::R6F,
            ..beginning(
                vec![Setup::full(Release::R6D); 3],
                &[Bootstrap, EnableStorageEnvelope],
            )
        },
        beginning(
            vec![Setup::full(Release::R6F); 5],
            &[Bootstrap, EnableStorageEnvelope, EnableRaftEnvelope],
        ),
    ]
}

type GeneratedSchedule = (u64, InitialCluster, Vec<PlannedFault>);

/// Schedules shared between tests, because generating them takes most of the test time.
static SHORT_SCHEDULES: LazyLock<Vec<GeneratedSchedule>> =
    LazyLock::new(|| schedules(60, SHORT).collect());

fn schedules(seeds: u64, long: Duration) -> impl Iterator<Item = GeneratedSchedule> {
    let all = move |beginning: InitialCluster| {
        (0..seeds).map(move |seed| {
            let schedule = generate(seed, long, &KINDS, &beginning);
            (seed, beginning.clone(), schedule)
        })
    };
    initial_clusters().into_iter().flat_map(all)
}

#[test]
fn schedule_of_a_seed_is_stable() {
    let mut initial = beginning(vec![Setup::bare(Release::R6F); 3], &[]);
    initial.snapshot_every = None;
    let generated = to_toml(&generate(1, Duration::from_secs(60), &KINDS, &initial));
    assert_eq!(
        generated,
        include_str!("operator-from-seed-1.toml"),
        "stored plans still work, but seeds now generate different schedules"
    );
}

#[test]
fn schedules_are_valid_and_round_trip() {
    for (seed, initial, schedule) in SHORT_SCHEDULES.iter() {
        let nodes = initial.setups.len() as u16;
        let context = || format!("seed {seed}: {}", to_toml(schedule));
        let end = validate(schedule, nodes, initial.spares);
        assert!(end.unwrap_or_else(|error| panic!("{error}\n{}", context())) <= SHORT);
        assert_eq!(parse(&to_toml(schedule)).unwrap(), *schedule);
        assert_eq!(generate(*seed, SHORT, &KINDS, initial), *schedule);
        assert!(schedule.len() >= 5, "{}", context());
    }
}

#[test]
fn spanning_faults_name_their_node_and_triggered_faults_have_no_delay() {
    for (_, _, schedule) in SHORT_SCHEDULES.iter() {
        for planned in schedule {
            assert!(planned.when.is_none() || planned.at.is_zero());
        }
        for (number, planned) in schedule.iter().enumerate() {
            let over = planned.at + planned.hold;
            let next = schedule.get(number + 1).filter(|next| next.when.is_none());
            let rule_after_change =
                next.is_some_and(|next| planned.when.is_none() && next.at < over);
            if rule_after_change && !planned.kind.step {
                assert!(matches!(&planned.target, Target::Nodes(_)), "{planned:?}");
            }
        }
    }
}

/// Returns a short label for an entry.
fn label(planned: &PlannedFault) -> String {
    if let Some(request) = CallRequest::of(planned) {
        return format!("{} {}", request.call, request.send);
    }
    if let Some(member) = Member::of(planned) {
        return member.change.to_string();
    }
    let tampers = Roll::of(planned).map(|roll| roll.tampers);
    match tampers.and_then(|all| all.first().copied()) {
        Some(tamper) => format!("tamper {tamper}"),
        None => planned.kind.to_string(),
    }
}

#[test]
fn generates_every_kind_of_step_except_destructive_ones() {
    let mut seen = BTreeMap::<String, u32>::new();
    let mut flags = BTreeSet::new();
    let mut careless = BTreeSet::new();
    let (mut hit, mut short, mut over, mut all) = (0, 0, 0, 0);
    let (mut live, mut until, mut back) = (0, 0, 0);
    for (_, initial, schedule) in schedules(80, LONG) {
        for (number, planned) in schedule.iter().enumerate() {
            *seen.entry(label(planned)).or_default() += 1;
            let member =
                Member::of(planned).filter(|member| member.change == MemberChange::Replace);
            let release = member
                .and_then(|member| member.roll.release)
                .map(|release| release.parse::<Release>().unwrap());
            assert!(release.is_none_or(|release| release >= initial.replaces_since));
            hit += u32::from(planned.when.is_some());
            all += u32::from(planned.kind == &ROLL && planned.target == Target::All);
            let end = planned.at + planned.hold;
            let next = schedule.get(number + 1);
            over += u32::from(next.is_some_and(|next| next.when.is_none() && next.at < end));
            let request = CallRequest::of(planned);
            short += u32::from(request.is_some_and(|request| request.deadline.is_some()));
            if let Some(request) = request {
                careless.extend(request.epoch.map(|epoch| epoch.to_string()));
                careless.extend(request.mistake.map(|mistake| mistake.to_string()));
            }
            live += u32::from(planned.kind == &SAVE && planned.title() == "save live");
            until += u32::from(planned.until == Some(Until::SnapshotOrTime));
            back += u32::from(is_rolled_back_and_on(&schedule[number..]));
            if let Some(roll) = Roll::of(planned).filter(|_| planned.kind == &ROLL) {
                flags.extend(roll.flags.kek.map(|kek| kek.to_string()));
                flags.extend(roll.flags.sidecar.map(|path| path.to_string()));
                let rotates = roll.flags.rotate_on_startup == Some(Switch::On);
                flags.extend(rotates.then(|| "rotate".to_owned()));
                let off = roll.flags.flag == Some(Switch::Off);
                flags.extend(off.then(|| "no flag".to_owned()));
            }
        }
    }
    let message = format!("{seen:#?} {flags:?} hit {hit} short {short} over {over} all {all}");
    for call in Call::ALL.into_iter().filter(|call| !call.is_lifecycle()) {
        for send in ["once", "twice", "concurrent", "late"] {
            assert!(
                seen.contains_key(&format!("{call} {send}")),
                "{call} {send}: {message}"
            );
        }
    }
    for step in [
        "roll",
        "save",
        "transfer",
        "add-learner",
        "add-voter",
        "promote",
        "remove",
        "replace",
        "tamper sidecar-removed",
        "tamper sidecar-older",
        "tamper sidecar-corrupt",
        "tamper sidecar-epoch-last",
        "tamper undone",
        "kill",
        "pause",
        "restart",
        "partition-one",
        "partition-halves",
    ] {
        assert!(seen.contains_key(step), "{step}: {message}");
    }
    for never in [
        "tamper data-wiped",
        "tamper data-cloned",
        "tamper data-older",
    ] {
        assert!(!seen.contains_key(never), "{never}: {message}");
    }
    for flag in [
        "absent",
        "missing",
        "wrong",
        "foreign",
        "group-readable",
        "undurable",
        "rotate",
        "no flag",
    ] {
        assert!(flags.contains(flag), "{flag}: {message}");
    }
    assert!(hit > 50 && short > 50 && over > 50 && all > 50, "{message}");
    let message = format!("{careless:?} live {live} until {until} back {back}");
    assert!(live > 20 && until > 20 && back > 20, "{message}");
    let epochs = [
        EpochChoice::LOWER,
        EpochChoice::HIGHER,
        EpochChoice::HIGHEST,
    ];
    for label in epochs.map(|epoch| epoch.to_string()) {
        assert!(careless.contains(&label), "{label}: {message}");
    }
    for mistake in Mistake::ALL
        .into_iter()
        .filter(|mistake| !mistake.fits(Call::RetireDek))
    {
        assert!(careless.contains(mistake.as_str()), "{mistake}: {message}");
    }
}

/// Checks whether a schedule starts with a downgrade of all nodes, a key rotation, and an upgrade of all nodes.
fn is_rolled_back_and_on(schedule: &[PlannedFault]) -> bool {
    let release = |at: usize| {
        let planned = schedule
            .get(at)
            .filter(|planned| planned.target == Target::All)?;
        Roll::of(planned)?.release?.parse::<Release>().ok()
    };
    let request = schedule.get(1).and_then(CallRequest::of);
    let rotates = request
        .is_some_and(|request| matches!(request.call, Call::RotateStorage | Call::RotateRaft));
    rotates
        && release(0)
            .zip(release(2))
            .is_some_and(|(back, on)| back < on)
}

#[test]
fn calls_that_may_halt_the_store_come_last() {
    let mut second = 0;
    for (_, initial, schedule) in SHORT_SCHEDULES.iter() {
        let bootstrapped = initial.calls.contains(&Call::Bootstrap);
        for (number, planned) in schedule.iter().enumerate() {
            let Some(request) = CallRequest::of(planned) else {
                continue;
            };
            let is_new = request.call == Call::Bootstrap && !request.send.is_earlier();
            let wide = request.epoch == Some(WIDE_EPOCH.into());
            let careless = request.mistake.is_some() || (request.epoch.is_some() && !wide);
            let again = is_new && bootstrapped && planned.target != Target::Follower;
            second += u32::from(again);
            if careless || again {
                assert_eq!(number, schedule.len() - 1, "{}", to_toml(schedule));
            }
        }
    }
    assert!(second > 2, "{second}");
}

#[test]
fn changes_the_cutover_index_only_after_a_snapshot() {
    let times = |snapshot_within| {
        let initial = InitialCluster {
            snapshot_within,
            ..initial_clusters().pop().unwrap()
        };
        let entries = (0..40).flat_map(|seed| generate(seed, LONG, &KINDS, &initial));
        let tampers = entries.filter(|planned| label(planned) == "tamper sidecar-cutover");
        Vec::from_iter(tampers.map(|planned| planned.at.as_secs()))
    };
    assert_eq!(times(None), [] as [u64; 0]);
    assert!(times(Some(20_000)).into_iter().min().unwrap() >= 20);
}

#[test]
fn sends_a_bootstrap_to_the_least_tested_incomplete_setup() {
    let outcome = |setting| format!("bootstrap without {setting}: refused proposer-not-configured");
    let settings = ["the flag", "a KEK", "a sidecar path"];
    for untested in settings {
        let mut initial = beginning(vec![Setup::bare(Release::R6B); 3], &[]);
        initial.tried = settings
            .map(|setting| (outcome(setting), u32::from(setting != untested)))
            .into();
        let schedule = generate(1, LONG, &KINDS, &initial);
        let outcomes = expected_outcomes(&schedule[..3], &initial);
        assert!(outcomes.contains(&outcome(untested)), "{outcomes:?}");
    }
}

#[test]
fn sends_a_bootstrap_to_every_untested_incomplete_setup() {
    let initial = as_trial(beginning(vec![Setup::bare(Release::R6B); 3], &[]));
    let outcomes = expected_outcomes(&generate(1, LONG, &KINDS, &initial)[..9], &initial);
    let bootstraps = outcomes.iter().filter(|one| one.starts_with("bootstrap"));
    assert_eq!(bootstraps.count(), 3, "{outcomes:?}");
}

#[test]
fn guard_trials_sweep_the_guards() {
    let initial = InitialCluster {
        tests_guards: true,
        ..as_trial(initial_clusters().pop().unwrap())
    };
    for seed in 0..10 {
        let schedule = generate(seed, TRIAL, &KINDS[..1], &initial);
        validate(&schedule, initial.setups.len() as u16, initial.spares).unwrap();
        let mut outcomes = expected_outcomes(&schedule, &initial);
        outcomes.retain(|one| one.starts_with("start") && one.contains("refused"));
        // One outdated sidecar follows each of the two rotations, and one a restart.
        let rolls = schedule.iter().filter_map(keyquake_operator::Roll::of);
        let outdated = rolls.filter(|roll| {
            roll.tampers
                .contains(&keyquake_rollout::Tamper::SidecarOlder)
        });
        assert!(outdated.count() >= 3, "{seed}");
        for guard in [
            "WithoutFlag",
            "KEKRequired",
            "KEKMismatch",
            "Filesystem",
            "EpochExhausted",
            "BehindRaftLog",
        ] {
            assert!(
                outcomes.iter().any(|one| one.contains(guard)),
                "{guard}: {outcomes:?}"
            );
        }
    }
}

#[test]
fn the_first_migration_sends_each_premature_cutover() {
    let initial = as_trial(beginning(vec![Setup::bare(Release::R6F); 3], &[]));
    for seed in 0..5 {
        let outcomes = expected_outcomes(&generate(seed, TRIAL, &KINDS[..1], &initial), &initial);
        for reason in [
            "Filesystem",
            "member-not-capable",
            "member-unreachable",
            "enable-raft-envelope: refused",
        ] {
            assert!(
                outcomes.iter().any(|one| one.contains(reason)),
                "{reason}: {outcomes:?}"
            );
        }
    }
}

#[test]
fn some_trials_finish_by_registering_a_lower_epoch() {
    let initial = as_trial(initial_clusters().pop().unwrap());
    let has_call = |seed: &u64| {
        let schedule = generate(*seed, TRIAL, &KINDS[..1], &initial);
        let mut requests = schedule.iter().filter_map(CallRequest::of);
        requests
            .any(|one| one.call == Call::RegisterWriter && one.epoch == Some(EpochChoice::LOWER))
    };
    // Only half of the schedules have final calls.
    let count = (0..20).filter(has_call).count();
    assert!(count >= 4, "{count}");
}

#[test]
fn rotates_both_keys_while_a_node_waits_for_a_snapshot() {
    let initial = initial_clusters().pop().unwrap();
    let mut faults = 0;
    for schedule in (0..20).map(|seed| generate(seed, LONG, &KINDS, &initial)) {
        for entries in schedule.windows(3).filter(|all| all[0].until.is_some()) {
            let calls = BTreeSet::from_iter(entries[1..].iter().map(label));
            assert!(calls.iter().eq(["rotate-raft once", "rotate-storage once"]));
            faults += 1;
        }
    }
    assert!(faults > 5, "{faults}");
}

#[test]
fn long_trials_finish_with_several_invalid_calls() {
    let initial = as_trial(initial_clusters().pop().unwrap());
    let is_invalid = |planned: &PlannedFault| {
        let request = CallRequest::of(planned);
        request.is_some_and(|request| request.mistake.is_some() || request.epoch.is_some())
    };
    let with_several = |time| {
        let has_several = |seed: &u64| {
            let schedule = generate(*seed, time, &KINDS, &initial);
            let last = schedule.iter().rev().take(10);
            last.filter(|one| is_invalid(one)).count() >= 5
        };
        (0..20).filter(has_several).count()
    };
    assert!(with_several(TRIAL) >= 5);
    assert_eq!(with_several(Duration::from_secs(20)), 0);
}

#[test]
fn most_schedules_with_keys_enable_rotate_on_startup() {
    let initial = initial_clusters().pop().unwrap();
    let has_rotator = |seed: &u64| {
        let schedule = generate(*seed, LONG, &KINDS, &initial);
        let mut rolls = schedule.iter().filter_map(Roll::of);
        rolls.any(|roll| roll.flags.rotate_on_startup == Some(Switch::On))
    };
    assert!((0..20).filter(has_rotator).count() > 10);
}

#[test]
fn omits_excluded_calls() {
    let without = [Call::RotateRaft, Call::RegisterWriter];
    for mut initial in initial_clusters() {
        initial.without = without.to_vec();
        for seed in 0..20 {
            let schedule = generate(seed, SHORT, &KINDS, &initial);
            let mut calls = schedule.iter().filter_map(CallRequest::of);
            assert!(calls.all(|request| !without.contains(&request.call)));
        }
    }
}
