//! Tests all operations against a real single-node etcd on loopback. The etcd process exits with the test.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use elle_rs::history::{Action, Step, Value};
use keyquake_systems::Canary;
use keyquake_systems::etcd::{CAPABILITIES, connector};
use keyquake_test_support::{LoopbackSubnet, require_binary};
use keyquake_workloads::{
    Client, Collection, CollectionKind, Completion, EMPTY_VALUE, ObjectAction, Protocol, PutIf,
    RegisterStep, Validated, pad_value,
};

/// A timeout that is long enough for a busy host.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

struct Node {
    process: Child,
    address: SocketAddr,
    _dir: tempfile::TempDir,
    _subnet: LoopbackSubnet,
}

impl Node {
    async fn start() -> Node {
        let subnet = LoopbackSubnet::reserve();
        let [client, peer] = [22_379, 22_380].map(|port| subnet.address(0, port));
        let dir = tempfile::tempdir().unwrap();
        let (client_url, peer_url) = (format!("http://{client}"), format!("http://{peer}"));
        // Make the kernel kill etcd when this thread exits, even if the test is killed.
        let process = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .arg(require_binary("etcd"))
            .args(["--name", "n1", "--data-dir"])
            .arg(dir.path().join("data"))
            .args(["--listen-client-urls", &client_url])
            .args(["--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url])
            .args(["--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &format!("n1={peer_url}")])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let node = Node {
            process,
            address: client,
            _dir: dir,
            _subnet: subnet,
        };
        let write = Action::Write { key: 0, value: 1 };
        let started = Instant::now();
        while !matches!(node.client().invoke(&write).await, Completion::Ok(_)) {
            assert!(
                started.elapsed() < TEST_TIMEOUT,
                "etcd did not start serving"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        node
    }

    fn client(&self) -> Validated<Box<dyn Client>> {
        let connector = connector(vec![self.address], Canary::of_seed(1), CAPABILITIES);
        Validated(connector.connect(Protocol::Resp, 0))
    }

    fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[track_caller]
fn ok<A: std::fmt::Debug>(completion: Completion<A>) -> A {
    match completion {
        Completion::Ok(action) => action,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn registers_and_lists() {
    let node = Node::start().await;
    let mut client = node.client();
    let read = |value| Action::Read { key: 1, value };
    let write = |value| Action::Write { key: 1, value };
    let swap = |value, old| Action::Swap { key: 1, value, old };
    let cas = |expected, value, swapped| Action::Cas {
        key: 1,
        expected,
        value,
        swapped,
    };
    let megabyte = 3_000_000_001;
    assert_eq!(pad_value(String::new(), megabyte).len(), 1 << 20);
    for (action, completed) in [
        (read(None), read(None)),
        (cas(1, 2, false), cas(1, 2, false)),
        (swap(3, None), swap(3, None)),
        (swap(4, None), swap(4, Some(3))),
        (cas(3, 5, false), cas(3, 5, false)),
        (cas(4, EMPTY_VALUE, false), cas(4, EMPTY_VALUE, true)),
        (read(None), read(Some(EMPTY_VALUE))),
        (cas(EMPTY_VALUE, 6, false), cas(EMPTY_VALUE, 6, true)),
        (write(megabyte), write(megabyte)),
        (read(None), read(Some(megabyte))),
    ] {
        assert_eq!(ok(client.invoke(&action).await), completed);
    }
    // A value over etcd's size limit is rejected, and nothing is written.
    let refused = client.invoke(&write(4_000_000_001)).await;
    let Completion::Fail(error) = &refused else {
        panic!("{refused:?}");
    };
    assert_eq!(error.kind.class(), "too-large", "{error}");
    assert_eq!(ok(client.invoke(&read(None)).await), read(Some(megabyte)));

    let append = |key, value| Step::Append { key, value };
    let list = |key, list: Option<&[Value]>| Step::Read {
        key,
        list: list.map(<[_]>::to_vec),
    };
    for (action, completed) in [
        (vec![list(1, None)], vec![list(1, Some(&[]))]),
        (
            vec![list(1, None), append(1, 7), append(2, 8), list(1, None)],
            vec![
                list(1, Some(&[])),
                append(1, 7),
                append(2, 8),
                list(1, Some(&[7])),
            ],
        ),
        (
            vec![append(1, 9), append(1, 10)],
            vec![append(1, 9), append(1, 10)],
        ),
        (
            vec![list(2, None), list(1, None)],
            vec![list(2, Some(&[8])), list(1, Some(&[7, 9, 10]))],
        ),
    ] {
        let action = Action::Txn { steps: action };
        let completed = Action::Txn { steps: completed };
        assert_eq!(ok(client.invoke(&action).await), completed);
    }
}

/// Clients append to one list concurrently. Each element must appear exactly once if its transaction was
/// acknowledged, and not at all otherwise.
#[tokio::test]
async fn failed_comparison_writes_nothing() {
    let node = Node::start().await;
    let clients = (0..8).map(|client| {
        let mut connection = node.client();
        async move {
            let mut appended = Vec::new();
            for turn in 0..25 {
                let value = 1 + client * 100 + turn;
                let steps = vec![Step::Append { key: 1, value }];
                match connection.invoke(&Action::Txn { steps }).await {
                    Completion::Ok(_) => appended.push(value),
                    Completion::Fail(error) => {
                        assert_eq!(error.kind.class(), "conflict", "{error}")
                    }
                    other => panic!("{other:?}"),
                }
            }
            appended
        }
    });
    let mut appended = futures_util::future::join_all(clients).await.concat();
    let read = Action::Txn {
        steps: vec![Step::Read { key: 1, list: None }],
    };
    let Action::Txn { steps } = ok(node.client().invoke(&read).await) else {
        panic!("expected a transaction");
    };
    let [
        Step::Read {
            list: Some(list), ..
        },
    ] = steps.as_slice()
    else {
        panic!("{steps:?}");
    };
    let mut found = list.clone();
    appended.sort_unstable();
    found.sort_unstable();
    assert_eq!(found, appended);
    assert!((1..200).contains(&found.len()), "{} appends", found.len());
}

#[tokio::test]
async fn collections() {
    let node = Node::start().await;
    let mut client = node.client();
    let of = |key| Collection {
        kind: CollectionKind::Set,
        key,
    };
    let add = |element, added| ObjectAction::Add {
        to: of(1),
        element,
        lifetime_ms: None,
        added,
    };
    let remove = |element, removed| ObjectAction::Remove {
        from: of(1),
        element,
        removed,
    };
    let contains = |element, way, present| ObjectAction::Contains {
        of: of(1),
        element,
        way,
        present,
    };
    let size = |key, size| ObjectAction::Size { of: of(key), size };
    let delete = |key, existed| ObjectAction::Delete {
        of: of(key),
        way: 0,
        existed,
    };
    let put = |element, condition, done| ObjectAction::Put {
        to: of(1),
        element,
        condition,
        done,
    };
    for number in 1..=20 {
        assert_eq!(
            ok(client.invoke_object(&add(number, None)).await),
            add(number, Some(true))
        );
    }
    // Write an element to collection 10, whose name is similar. It must not appear in the collection under test.
    let elsewhere = ObjectAction::Renew {
        of: of(10),
        element: 1,
    };
    for (action, completed) in [
        (elsewhere.clone(), elsewhere),
        (add(20, None), add(20, Some(false))),
        (remove(2, None), remove(2, Some(true))),
        (remove(2, None), remove(2, Some(false))),
        (contains(2, 0, None), contains(2, 0, Some(false))),
        (contains(2, 1, None), contains(2, 1, Some(false))),
        (contains(1, 0, None), contains(1, 0, Some(true))),
        (contains(1, 1, None), contains(1, 1, Some(true))),
        (size(1, None), size(1, Some(19))),
    ] {
        assert_eq!(ok(client.invoke_object(&action).await), completed);
    }
    let mut elements = async |key, way| {
        let action = ObjectAction::Elements {
            of: of(key),
            way,
            elements: None,
        };
        match ok(client.invoke_object(&action).await) {
            ObjectAction::Elements {
                elements: Some(mut elements),
                ..
            } => {
                elements.sort_unstable();
                elements
            }
            other => panic!("{other:?}"),
        }
    };
    let expected: Vec<_> = (1..=20).filter(|element| *element != 2).collect();
    for way in 0..3 {
        assert_eq!(elements(1, way).await, expected, "way {way}");
    }
    let renew = ObjectAction::Renew {
        of: of(1),
        element: 21,
    };
    for (action, completed) in [
        (renew.clone(), renew),
        (size(1, None), size(1, Some(1))),
        (
            put(22, PutIf::Absent, None),
            put(22, PutIf::Absent, Some(false)),
        ),
        (
            put(23, PutIf::Present, None),
            put(23, PutIf::Present, Some(true)),
        ),
        (contains(21, 0, None), contains(21, 0, Some(false))),
        (contains(23, 0, None), contains(23, 0, Some(true))),
        (delete(1, None), delete(1, Some(true))),
        (delete(1, None), delete(1, Some(false))),
        (
            put(24, PutIf::Present, None),
            put(24, PutIf::Present, Some(false)),
        ),
        (
            put(25, PutIf::Absent, None),
            put(25, PutIf::Absent, Some(true)),
        ),
        (
            put(26, PutIf::Always, None),
            put(26, PutIf::Always, Some(true)),
        ),
        (size(1, None), size(1, Some(1))),
        (size(10, None), size(10, Some(1))),
    ] {
        assert_eq!(ok(client.invoke_object(&action).await), completed);
    }
}

#[tokio::test]
async fn other_objects() {
    let node = Node::start().await;
    let mut client = node.client();
    let count = |count| ObjectAction::Count { key: 1, count };
    let increment = |count| ObjectAction::Increment { key: 1, count };
    let step = |value| RegisterStep::Read { key: 2, value };
    let write = RegisterStep::Write { key: 2, value: 9 };
    let txn = |steps: &[RegisterStep]| ObjectAction::Txn {
        steps: steps.to_vec(),
    };
    let transfer = |amount| ObjectAction::Transfer {
        from: 3,
        to: 4,
        amount,
    };
    let balances = |held: [Option<i64>; 2]| ObjectAction::Balances {
        accounts: (3..).zip(held).collect(),
    };
    let put = ObjectAction::Write { key: 5, value: 7 };
    let late = |value| ObjectAction::LateRead { key: 5, value };
    for (action, expected) in [
        (count(None), count(Some(0))),
        (increment(None), increment(Some(1))),
        (increment(None), increment(Some(2))),
        (count(None), count(Some(2))),
        (txn(&[step(None), write]), txn(&[step(None), write])),
        (txn(&[step(None)]), txn(&[step(Some(9))])),
        (balances([None; 2]), balances([Some(100), Some(100)])),
        (transfer(30), transfer(30)),
        (transfer(71), transfer(71)),
        (balances([None; 2]), balances([Some(70), Some(130)])),
        (late(None), late(None)),
        (put.clone(), put),
        (late(None), late(Some(7))),
    ] {
        assert_eq!(ok(client.invoke_object(&action).await), expected);
    }

    let to = Collection {
        kind: CollectionKind::Strings,
        key: 6,
    };
    for element in 1..=3 {
        let insert = ObjectAction::Insert { to, element };
        assert_eq!(ok(client.invoke_object(&insert).await), insert);
    }
    let elements = |elements| ObjectAction::Elements {
        of: to,
        way: 0,
        elements,
    };
    let all = elements(Some(vec![1, 2, 3]));
    assert_eq!(ok(client.invoke_object(&elements(None)).await), all);
}

#[tokio::test]
async fn watchers_receive_each_change_once() {
    let node = Node::start().await;
    let mut client = node.client();
    let watched = |steps: &[Step]| ObjectAction::Watched {
        steps: steps.to_vec(),
    };
    let write = |key, value| Step::Append { key, value };
    let read = |key, list: Option<&[Value]>| Step::Read {
        key,
        list: list.map(<[_]>::to_vec),
    };
    for (action, expected) in [
        (watched(&[read(1, None)]), watched(&[read(1, Some(&[]))])),
        (
            watched(&[write(1, 1), write(2, 2)]),
            watched(&[write(1, 1), write(2, 2)]),
        ),
        (watched(&[write(1, 3)]), watched(&[write(1, 3)])),
        (
            watched(&[read(1, None), read(2, None)]),
            watched(&[read(1, Some(&[1, 3])), read(2, Some(&[2]))]),
        ),
        (watched(&[write(2, 4)]), watched(&[write(2, 4)])),
        (
            watched(&[read(2, None)]),
            watched(&[read(2, Some(&[2, 4]))]),
        ),
    ] {
        assert_eq!(ok(client.invoke_object(&action).await), expected);
    }
    // A watcher that starts late also receives all changes.
    let all = watched(&[read(1, Some(&[1, 3]))]);
    let late = node
        .client()
        .invoke_object(&watched(&[read(1, None)]))
        .await;
    assert_eq!(ok(late), all);
}

#[tokio::test]
async fn element_expires_after_its_lifetime() {
    let node = Node::start().await;
    let mut client = node.client();
    let to = Collection {
        kind: CollectionKind::Strings,
        key: 1,
    };
    let add = ObjectAction::Add {
        to,
        element: 1,
        lifetime_ms: Some(1_500),
        added: None,
    };
    let started = Instant::now();
    ok(client.invoke_object(&add).await);
    loop {
        let size = ObjectAction::Size { of: to, size: None };
        let sent_at = started.elapsed();
        match ok(client.invoke_object(&size).await) {
            ObjectAction::Size { size: Some(1), .. } => {}
            _ if started.elapsed() >= Duration::from_millis(1_500) => return,
            other => panic!("{other:?} after {sent_at:?}"),
        }
        assert!(sent_at < TEST_TIMEOUT, "not expired after {sent_at:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// If its connection broke while it was idle, a client knows that nothing was sent.
#[tokio::test]
async fn write_to_stopped_node_fails_definitely() {
    let mut node = Node::start().await;
    let mut client = node.client();
    let write = Action::Write { key: 1, value: 1 };
    ok(client.invoke(&write).await);
    node.kill();
    let started = Instant::now();
    loop {
        match client.invoke(&write).await {
            Completion::Fail(error) => {
                assert!(error.text.ends_with("nothing was sent"), "{error}");
                return;
            }
            // The client had not noticed the closed connection yet.
            Completion::Info(error) => println!("{error}"),
            other => panic!("{other:?}"),
        }
        assert!(started.elapsed() < TEST_TIMEOUT);
    }
}
