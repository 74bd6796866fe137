//! The Redis protocol (RESP2). Each connection has its own task and handles one command at a time.

mod parse;
mod script;
mod seeded;
mod session;

use redis_protocol::codec::Resp2;
use redis_protocol::resp2::types::BytesFrame;
use tokio::net::{TcpListener, TcpStream};
use tokio_stream::StreamExt;
use tokio_util::codec::Framed;

use crate::groups::Router;
use session::Session;

/// Serves RESP connections until the listener fails.
///
/// # Errors
/// Fails if the listener fails.
pub async fn serve(listener: TcpListener, router: Router) -> std::io::Result<()> {
    loop {
        let (stream, _) = match listener.accept().await {
            Ok(accepted) => accepted,
            // Either the peer has already disconnected, or the process has run out of file descriptors. Neither is
            // fatal.
            Err(error) => {
                tracing::warn!("RESP accept failed: {error}");
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
                continue;
            }
        };
        seeded::wait_for_capacity().await;
        let session = Session::new(router.clone());
        tokio::spawn(async move {
            if let Err(error) = serve_connection(stream, session).await {
                tracing::debug!("RESP connection ended: {error}");
            }
        });
    }
}

async fn serve_connection(
    stream: TcpStream,
    mut session: Session,
) -> Result<(), redis_protocol::error::RedisProtocolError> {
    use futures_util::SinkExt as _;
    stream.set_nodelay(true)?;
    let mut framed = Framed::new(stream, Resp2::default());
    while let Some(frame) = framed.next().await {
        let frame = match frame {
            Ok(frame) => frame,
            Err(error) => {
                let text = format!("ERR Protocol error: {error}");
                framed.send(BytesFrame::Error(text.into())).await?;
                return Err(error);
            }
        };
        let reply = session.respond(frame).await;
        if seeded::is_never_freed(framed.get_ref()) {
            seeded::keep(framed.into_inner());
            break;
        }
        framed.send(reply).await?;
        if session.has_quit() {
            break;
        }
    }
    Ok(())
}
