//! Every Redis data type: the responses to commands, key expiry, and agreement between replicas.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::kit::{Lab, Setup, disk};
use redis::aio::MultiplexedConnection;
use redis::{Value, cmd};
use tokio::time::{Instant, sleep};

/// A sequence of commands, each with the response that Redis gives. A leading `!` marks a substring of an error
/// message.
const TRANSCRIPT: &str = "
TYPE k -> none
TTL k -> -2
SETNX k 7 -> 1
SETNX k 8 -> 0
INCR k -> 8
TYPE k -> string
TTL k -> -1
EXPIRE k 100 -> 1
TTL k -> 100
INCR k -> 9
TTL k -> 100
SET k 1 -> OK
TTL k -> -1
SET k 1 PX 100000 XX GET -> 1
TTL k -> 100
SETEX k 50 2 -> OK
TTL k -> 50
GETDEL k -> 2
GETDEL k -> nil
EXPIRE k 100 -> 0
SET k 1 -> OK
PEXPIRE k -1 -> 1
EXISTS k -> 0
SET k 1 EX 0 -> !invalid expire time in 'set' command
SET k 1 EX -> !syntax error
SETEX k x 1 -> !not an integer

RPUSH l a b a c a -> 5
LLEN l -> 5
LINDEX l -2 -> c
LINDEX l 5 -> nil
LINDEX l -6 -> nil
LPOS l b -> 1
LPOS l x -> nil
LREM l -2 a -> 2
LRANGE l 0 -1 -> [a b c]
LREM l 0 x -> 0
LREM l 1 a -> 1
RPUSH l d -> 3
LRANGE l 0 -1 -> [b c d]
LREM l 0 b -> 1
LREM l 5 c -> 1
LREM l 0 d -> 1
TYPE l -> none
LLEN l -> 0

HSET h b 2 a 1 -> 2
HSET h a 3 c 4 -> 1
HMSET h c 5 -> OK
HGET h a -> 3
HGET h x -> nil
HMGET h c x b -> [5 nil 2]
HGETALL h -> [a 3 b 2 c 5]
HEXISTS h a -> 1
HEXISTS h x -> 0
HLEN h -> 3
HINCRBY h a -5 -> -2
HINCRBY h new 1 -> 1
HDEL h a b x -> 2
HLEN h -> 2
TYPE h -> hash
HSET h t text -> 1
HINCRBY h t 1 -> !hash value is not an integer
HDEL h c new t -> 3
EXISTS h -> 0
HGETALL h -> []
HSET h a -> !wrong number of arguments

SADD s b a b -> 2
SADD s a c -> 1
SCARD s -> 3
SISMEMBER s a -> 1
SISMEMBER s x -> 0
SMEMBERS s -> [a b c]
SREM s a x -> 1
TYPE s -> set
SREM s b c -> 2
EXISTS s -> 0
SCARD s -> 0

ZADD z 2 b 1 a 2.5 c -> 3
ZADD z 3 a -> 0
ZSCORE z c -> 2.5
ZSCORE z x -> nil
ZCARD z -> 3
ZRANGE z 0 -1 WITHSCORES -> [b 2 c 2.5 a 3]
ZREVRANGE z 0 1 -> [a c]
ZADD z -inf low 2 aa -> 2
ZRANGEBYSCORE z -inf (2.5 -> [low aa b]
ZREVRANGEBYSCORE z +inf 2.5 WITHSCORES -> [a 3 c 2.5]
ZCOUNT z (2 +inf -> 2
ZINCRBY z 1.5 b -> 3.5
ZINCRBY z 1 new -> 1
ZINCRBY z +inf low -> !not a number
ZREM z low aa x -> 2
TYPE z -> zset
ZREM z a b c new -> 4
EXISTS z -> 0
ZADD z nan a -> !not a valid float
ZCOUNT z a b -> !min or max is not a float
ZADD z NX 1 a -> !unsupported option 'NX'

SET k v -> OK
RPUSH l a -> 1
HSET h f v -> 1
HSET k f v -> !wrong kind of value
SADD h a -> !wrong kind of value
ZADD l 1 a -> !wrong kind of value
SCARD h -> !wrong kind of value
LLEN h -> !wrong kind of value
GETDEL h -> !wrong kind of value
SET h now-text -> OK
HLEN h -> !wrong kind of value
DEL h -> 1
HLEN h -> 0
HSET h f w -> 1
HGETALL h -> [f w]
DEL k l h x -> 3
";

/// Commands with the placeholder key `K`. Applied to a few keys, they mix types, expiry and deletion.
const MIXED: [&str; 15] = [
    "SET K v PX 3",
    "SETNX K 1",
    "INCR K",
    "GETDEL K",
    "RPUSH K a b a",
    "LREM K 1 a",
    "HSET K a 1 b 2",
    "HDEL K a b",
    "SADD K a b",
    "SREM K a",
    "ZADD K 1 a",
    "ZINCRBY K 2 a",
    "PEXPIRE K 3",
    "PEXPIRE K 60000",
    "DEL K",
];

fn shown(value: &Value) -> String {
    match value {
        Value::Nil => "nil".to_owned(),
        Value::Int(number) => number.to_string(),
        Value::Okay => "OK".to_owned(),
        Value::SimpleString(text) => text.clone(),
        Value::BulkString(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(shown).collect();
            format!("[{}]", items.join(" "))
        }
        other => format!("{other:?}"),
    }
}

/// Sends a space-separated command, and returns the response as text.
async fn send_command(c: &mut MultiplexedConnection, command: &str) -> String {
    let mut built = redis::Cmd::new();
    built.arg(command.split(' ').collect::<Vec<_>>());
    match built.query_async::<Value>(c).await {
        Ok(value) => shown(&value),
        Err(error) => format!("!{error}"),
    }
}

/// Sends the command on each line, and compares the response with the text after the arrow.
async fn assert_responses(c: &mut MultiplexedConnection, lines: &str) {
    for line in lines.lines().filter(|line| !line.is_empty()) {
        let (command, wanted) = line.split_once(" -> ").expect("an arrow");
        let got = send_command(c, command).await;
        let fits = match wanted.strip_prefix('!') {
            Some(part) => got.starts_with('!') && got.contains(part),
            None => got == wanted,
        };
        assert!(fits, "{command}: expected {wanted}, got {got}");
    }
}

/// Waits until a key expires, and asserts that it did not expire early.
async fn wait_for_expiry(
    c: &mut MultiplexedConnection,
    key: &str,
    since: Instant,
    after: Duration,
) {
    while send_command(c, &format!("EXISTS {key}")).await == "1" {
        assert!(since.elapsed() < after * 20, "{key} did not expire");
        sleep(Duration::from_millis(10)).await;
    }
    // Allow a small margin, because the node's clock has a resolution of one millisecond.
    assert!(since.elapsed() + Duration::from_millis(2) > after, "{key}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_type_behaves_like_redis() {
    let cluster = Cluster::started(1).await;
    let mut c = cluster.redis(0).await;
    let c = &mut c;
    assert_responses(c, TRANSCRIPT).await;

    // An expired key must leave no data behind for a new key of the same name, whatever its type.
    let (first, after) = (Instant::now(), Duration::from_millis(150));
    assert_responses(
        c,
        "SADD s a b c -> 3\nRPUSH l a b -> 2\nSET k v PX 150 -> OK\n\
         PEXPIRE s 150 -> 1\nPEXPIRE l 150 -> 1\nSADD s d -> 1",
    )
    .await;
    for key in ["k", "s", "l"] {
        wait_for_expiry(c, key, first, after).await;
    }
    assert_responses(
        c,
        "GET k -> nil\nTYPE k -> none\nPTTL s -> -2\nSMEMBERS s -> []\nLRANGE l 0 -1 -> []\n\
         SADD s z -> 1\nSMEMBERS s -> [z]\nTTL s -> -1\nHSET l a 1 -> 1\nHGETALL l -> [a 1]\n\
         HSET k a 1 -> 1\nTYPE k -> hash\nDEL s l k -> 3",
    )
    .await;

    // Run one transaction over all types, and one that a type error rolls back.
    for (last, wanted) in [
        ("TYPE z -> QUEUED", "[1 1 2 1 1 1 [a 1] zset]"),
        ("SADD z a -> QUEUED", "!wrong kind of value"),
    ] {
        let steps = "MULTI -> OK\nINCR n -> QUEUED\nRPUSH l a -> QUEUED\nHSET h a 1 b 2 -> QUEUED\n\
                     SADD s a -> QUEUED\nZADD z 1 a -> QUEUED\nPEXPIRE s 60000 -> QUEUED\n\
                     ZRANGE z 0 -1 WITHSCORES -> QUEUED";
        assert_responses(c, &format!("{steps}\n{last}\nEXEC -> {wanted}")).await;
    }
    assert_responses(c, "GET n -> 1\nLLEN l -> 1\nHLEN h -> 2\nTTL s -> 60").await;

    let transfer = "local from=tonumber(redis.call('GET',KEYS[1]) or ARGV[2]) local to=tonumber(redis.call('GET',KEYS[2]) or ARGV[2]) local amount=tonumber(ARGV[1]) if from<amount then return 0 end redis.call('SET',KEYS[1],string.format('%d',from-amount)) redis.call('SET',KEYS[2],string.format('%d',to+amount)) return 1";
    for (amount, wanted, balances) in [(30, 1, "[70 130]"), (71, 0, "[70 130]")] {
        let mut eval = cmd("EVAL");
        eval.arg(transfer).arg(2).arg("from").arg("to");
        let moved: i64 = eval.arg(amount).arg(100).query_async(c).await.unwrap();
        assert_eq!(moved, wanted);
        let both = "MULTI -> OK\nGET from -> QUEUED\nGET to -> QUEUED\nEXEC -> ";
        assert_responses(c, &format!("{both}{balances}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn types_and_expiry_survive_snapshots_and_leader_changes() {
    let mut lab = Lab::snapshotting(3, Setup::all("6f")).await;
    lab.enter_phase_1().await;
    lab.lead(0).await;
    lab.cluster.kill(2);
    let mut c = lab.cluster.redis(0).await;
    let (first, after) = (Instant::now(), Duration::from_secs(8));
    assert_responses(
        &mut c,
        "SET k secret PX 8000 -> OK\nSADD s a b -> 2\nPEXPIRE s 8000 -> 1\nHSET h a secret -> 1\n\
         RPUSH l secret -> 1\nEXPIRE l 500 -> 1\nZADD z 1.5 a -> 1",
    )
    .await;
    // n3 receives the effects of these commands in a snapshot, and must reach the same state as the other nodes after
    // applying the entries that follow.
    for _ in 0..250 {
        let command = MIXED[rand::random_range(0..MIXED.len())];
        let key = ["k1", "k2", "k3"][rand::random_range(0..3)];
        send_command(&mut c, &command.replace('K', key)).await;
    }
    lab.start(2);
    lab.settle().await;
    assert!(lab.log_since_start(2).contains("installing a snapshot"));
    lab.lead(2).await;
    let mut c = lab.cluster.redis(2).await;
    if first.elapsed() < after {
        assert_responses(&mut c, "GET k -> secret\nSCARD s -> 2").await;
    }
    assert_responses(&mut c, "HGETALL h -> [a secret]\nZSCORE z a -> 1.5").await;
    assert!(send_command(&mut c, "TTL l").await.parse::<u64>().unwrap() > 400);
    wait_for_expiry(&mut c, "k", first, after).await;
    wait_for_expiry(&mut c, "s", first, after).await;
    assert_responses(&mut c, "SADD s c -> 1\nSMEMBERS s -> [c]").await;

    lab.settle().await;
    lab.kill_all();
    let rows = [0, 1, 2].map(|node| {
        let (rows, deks) = (disk::values(&lab.data_dir(node)), lab.deks(node));
        let open = |row: disk::Row| {
            let body = disk::open_value(&row, &deks).expect("the value decrypts");
            (row.key, row.value[..9].to_vec(), body)
        };
        let rows = rows.into_iter().filter(|row| row.value[0] != 0);
        rows.map(open).collect::<Vec<_>>()
    });
    assert!(rows[0].len() > 5 && rows[0] == rows[1] && rows[1] == rows[2]);
}
