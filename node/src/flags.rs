//! The command line. It accepts elastickv's flags in Go style (one or two dashes, `--x=v` or `--x v`, booleans with
//! or without a value), plus this store's own `--release` and `--bug`.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{ArgAction, CommandFactory, FromArgMatches, Parser};

use crate::bugs::Bug;
use crate::release::Release;

/// Parses a boolean the way Go does.
fn go_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("not a boolean".to_owned()),
    }
}

macro_rules! flags {
    ($(#[$meta:meta])* struct $name:ident {
        texts { $($(#[$tdoc:meta])* $text:ident $tlong:literal = $tdefault:literal,)* }
        switches { $($(#[$sdoc:meta])* $switch:ident $slong:literal,)* }
    }) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$tdoc])*
              #[arg(long = $tlong, default_value = $tdefault, allow_hyphen_values = true)]
              pub $text: String,)*
            $($(#[$sdoc])*
              #[arg(long = $slong, num_args = 0..=1, require_equals = true, default_value = "false",
                    default_missing_value = "true", action = ArgAction::Set, value_parser = go_bool)]
              pub $switch: bool,)*
            /// Emulate this release: 5d, 6a, 6b, 6c, 6d, 6e, 6f or 9.
            #[arg(long, default_value_t)]
            pub release: Release,
            /// Enable a seeded bug. Can be repeated.
            #[arg(long = "bug", value_name = "NAME")]
            pub bugs: Vec<Bug>,
            /// Flags that were passed but are ignored.
            #[arg(skip)]
            pub unused: Vec<String>,
        }
    };
}

flags! {
    /// The reference store: a replicated key-value store with elastickv's flags and wire protocols.
    #[derive(Clone, Debug, Parser)]
    #[command(name = "keyquake node", args_override_self = true, disable_version_flag = true)]
    struct Flags {
        texts {
            /// The host:port for all gRPC services, which is also this node's Raft address.
            address "address" = "localhost:50051",
            /// The host:port for RESP.
            redis_address "redisAddress" = "localhost:6379",
            /// The host:port for HTTP health checks. Disabled if empty.
            dynamo_address "dynamoAddress" = "",
            /// The host:port for HTTP health checks. Disabled if empty.
            s3_address "s3Address" = "",
            /// Accepted but ignored.
            sqs_address "sqsAddress" = "",
            /// Accepted but ignored.
            metrics_address "metricsAddress" = "",
            /// Accepted but ignored.
            metrics_token "metricsToken" = "",
            /// Accepted but ignored.
            pprof_address "pprofAddress" = "",
            /// Accepted but ignored.
            pprof_token "pprofToken" = "",
            /// This node's stable name. Required.
            raft_id "raftId" = "",
            /// The parent data directory. The node uses <dir>/<raftId>.
            raft_data_dir "raftDataDir" = "data/",
            /// The Raft engine. Only "etcd" is supported.
            raft_engine "raftEngine" = "etcd",
            /// The voters of a new cluster, as id=host:port,…. Safe to pass on every start.
            raft_bootstrap_members "raftBootstrapMembers" = "",
            /// The members of an existing cluster to join, including this node, as id=host:port,….
            raft_join_members "raftJoinMembers" = "",
            /// The voters of each group of a new cluster, as 1=id@host:port,…;2=….
            raft_group_peers "raftGroupPeers" = "",
            /// This node's address in each group, as 1=host:port,2=…. Replaces --address.
            raft_groups "raftGroups" = "",
            /// The key range of each group, as start:end=group,…. Must be the same on every start.
            shard_ranges "shardRanges" = "",
            /// Accepted but ignored, because commands are forwarded over gRPC.
            raft_redis_map "raftRedisMap" = "",
            /// Accepted but ignored.
            raft_dynamo_map "raftDynamoMap" = "",
            /// Accepted but ignored.
            raft_s3_map "raftS3Map" = "",
            /// Accepted but ignored.
            raft_sqs_map "raftSqsMap" = "",
            /// Accepted but ignored.
            admin_listen "adminListen" = "",
            /// Accepted but ignored.
            admin_token_file "adminTokenFile" = "",
            /// Accepted but ignored.
            tso_batch_size "tsoBatchSize" = "256",
            /// The path of the key sidecar.
            encryption_sidecar_path "encryptionSidecarPath" = "",
            /// The file with the key-encryption key: 32 raw bytes, accessible only to its owner. Releases before 6B
            /// ignore it.
            kek_file "kekFile" = "",
            /// The key-encryption key in a KMS, as vault-transit://MOUNT/KEY or aws-kms://ARN. Replaces --kekFile.
            kek_uri "kekUri" = "",
        }
        switches {
            /// Bootstrap a single-node cluster.
            raft_bootstrap "raftBootstrap",
            /// Join an existing cluster as a learner.
            raft_join_as_learner "raftJoinAsLearner",
            /// Accepted but ignored.
            admin_enabled "adminEnabled",
            /// Accepted but ignored.
            admin_insecure_no_auth "adminInsecureNoAuth",
            /// Accepted but ignored.
            tso_enabled "tsoEnabled",
            /// Enable encryption. Releases before 6B ignore it.
            encryption_enabled "encryption-enabled",
            /// Rotate the keys once if this process is or becomes the leader. Releases before 6F ignore it.
            encryption_rotate_on_startup "encryption-rotate-on-startup",
        }
    }
}

/// Flags that are parsed but ignored.
const WITHOUT_EFFECT: &[&str] = &[
    "sqsAddress",
    "metricsAddress",
    "metricsToken",
    "pprofAddress",
    "pprofToken",
    "raftRedisMap",
    "raftDynamoMap",
    "raftS3Map",
    "raftSqsMap",
    "adminListen",
    "adminTokenFile",
    "adminEnabled",
    "adminInsecureNoAuth",
    "tsoEnabled",
    "tsoBatchSize",
];
/// The prefix of elastickv's leader balancer flags, which are all ignored.
const BALANCER: &str = "--leaderBalance";

impl Flags {
    /// Parses the arguments that follow the names of the binary and the subcommand.
    ///
    /// # Errors
    /// Returns clap's error, which can print itself and has an exit code.
    pub fn parse_go(args: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let (normalized, mut unused) = normalize(args);
        let program = OsString::from("keyquake node");
        let matches =
            Self::command().try_get_matches_from(std::iter::once(program).chain(normalized))?;
        let flags = Self::command();
        for arg in flags.get_arguments() {
            let Some(long) = arg.get_long().filter(|long| WITHOUT_EFFECT.contains(long)) else {
                continue;
            };
            if matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine) {
                unused.push(long.to_owned());
            }
        }
        let mut parsed = Self::from_arg_matches(&matches)?;
        parsed.unused = unused;
        Ok(parsed)
    }
}

/// Converts Go's single-dash flags to double-dash flags and separates out the balancer flags.
fn normalize(args: impl Iterator<Item = OsString>) -> (Vec<OsString>, Vec<String>) {
    let (mut normalized, mut unused) = (Vec::new(), Vec::new());
    let mut args = args.peekable();
    while let Some(arg) = args.next() {
        let Some(text) = arg.to_str() else {
            normalized.push(arg);
            continue;
        };
        let single = text.len() > 2
            && text.starts_with('-')
            && text[1..].starts_with(|c: char| c.is_ascii_alphabetic());
        let text = if single {
            format!("-{text}")
        } else {
            text.to_owned()
        };
        if text.starts_with(BALANCER) {
            let bare = !text.contains('=');
            let value = |next: &OsString| next.to_str().is_some_and(|v| !v.starts_with('-'));
            if bare {
                args.next_if(value);
            }
            unused.push(text.trim_start_matches('-').to_owned());
        } else {
            normalized.push(text.into());
        }
    }
    (normalized, unused)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Result<Flags, clap::Error> {
        Flags::parse_go(args.iter().map(OsString::from))
    }

    #[test]
    fn go_flag_styles_are_equivalent() -> Result<(), clap::Error> {
        for args in [
            &["--raftId", "n1", "--raftBootstrap"][..],
            &["-raftId", "n1", "-raftBootstrap=true"],
            &["--raftId=n1", "--raftBootstrap=1"],
            &["--raftId=n0", "--raftId=n1", "-raftBootstrap"],
        ] {
            let flags = parse(args)?;
            assert_eq!(flags.raft_id, "n1");
            assert!(flags.raft_bootstrap);
        }
        assert!(!parse(&["--raftBootstrap=false"])?.raft_bootstrap);
        Ok(())
    }

    #[test]
    fn lists_ignored_flags() -> Result<(), clap::Error> {
        let flags = parse(&[
            "--pprofAddress",
            "",
            "--leaderBalanceEnabled",
            "--leaderBalanceInterval",
            "5s",
            "--raftId",
            "n1",
        ])?;
        assert_eq!(flags.raft_id, "n1");
        assert_eq!(
            flags.unused,
            [
                "leaderBalanceEnabled",
                "leaderBalanceInterval",
                "pprofAddress"
            ]
        );
        Ok(())
    }

    #[test]
    fn rejects_unknown_flags_bugs_and_releases() {
        assert!(parse(&["--nope"]).is_err());
        let bug = parse(&["--bug", "nope"])
            .map(|_| ())
            .unwrap_err()
            .to_string();
        assert!(bug.contains("stale-read"), "{bug}");
        assert!(parse(&["--release", "7a"]).is_err());
    }
}
