//! The proxy between the clients and one node.

mod http;
mod injector;
mod leader;
mod nats;
mod resp;
mod socket;

use std::convert::Infallible;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use self::injector::Injector;
use self::leader::Leadership;
use crate::setup::Setup;
use crate::store::{Node, Protocol, behind_proxy};

const POLL_INTERVAL: Duration = Duration::from_millis(30);

#[tokio::main(flavor = "current_thread")]
pub async fn run(dir: &str, node: &str) -> anyhow::Result<Infallible> {
    let setup = &*Box::leak(Box::new(Setup::read(dir)?));
    let node = &*Box::leak(Box::new(serde_json::from_str::<Node>(node)?));
    let leadership: &Leadership = Box::leak(Box::default());
    let mut tasks = JoinSet::new();
    tasks.spawn(leadership.track(setup, node));
    for &(protocol, public) in &node.listeners {
        match protocol {
            Protocol::Http => tasks.spawn(listen(
                public,
                Injector::new(setup, node, leadership),
                http::serve,
            )),
            Protocol::Nats => tasks.spawn(listen(
                public,
                Injector::new(setup, node, leadership),
                nats::serve,
            )),
            Protocol::Resp => tasks.spawn(listen(
                public,
                Injector::new(setup, node, leadership),
                resp::serve,
            )),
        };
    }
    tasks.join_next().await.expect("there are tasks")?
}

async fn listen<R, F>(
    public: SocketAddrV4,
    injector: Arc<Injector<R>>,
    serve: fn(TcpStream, SocketAddrV4, Arc<Injector<R>>) -> F,
) -> anyhow::Result<Infallible>
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    // Connections are refused until the store listens, as they are without a proxy.
    let store = behind_proxy(public);
    while TcpStream::connect(store).await.is_err() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let listener = TcpListener::bind(public).await?;
    loop {
        let (client, _) = listener.accept().await?;
        client.set_nodelay(true)?;
        // An error closes the connection, which keyquake's client records.
        tokio::spawn(serve(client, store, injector.clone()));
    }
}
