//! The error type of failed requests to a store.

/// A client error. It is displayed, and stored in histories, as `class: text`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {text}", kind.class())]
pub struct ClientError {
    pub kind: ClientErrorKind,
    /// The message from the store, the network or the client. It is only for display.
    pub text: String,
}

/// The cause of a [`ClientError`]. The string in a variant is its class, such as `not-leader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientErrorKind {
    /// The operating system refused the connection, because the port is closed.
    ConnectionRefused,
    /// Connecting timed out, or failed for a reason other than a closed port.
    ConnectFailed,
    /// An open connection broke.
    ConnectionLost,
    /// The client's gRPC library reported a failure, without a response from the server.
    Transport(&'static str),
    /// No response arrived in time.
    Timeout,
    /// The server responded with an error. A write may still have taken effect.
    Rejected(&'static str),
    /// The response is not valid for the request. The checker reports this as a violation.
    MalformedResponse,
    /// The client abandoned the operation, because a step that it depends on failed.
    Aborted(&'static str),
    /// The client does not implement the operation.
    Unsupported,
    /// A store's adapter did not start, exited, or violated its protocol.
    Adapter,
    /// The client panicked, or returned the result of a different operation.
    ClientBug,
}

impl ClientErrorKind {
    /// Returns an error of this kind.
    pub fn with(self, text: impl Into<String>) -> ClientError {
        ClientError {
            kind: self,
            text: text.into(),
        }
    }

    /// Returns the prefix of the error in histories. Checkers and stored runs depend on its spelling.
    pub fn class(self) -> &'static str {
        match self {
            Self::ConnectionRefused | Self::ConnectFailed => "connect",
            Self::ConnectionLost => "connection",
            Self::Timeout => "timeout",
            Self::MalformedResponse => keyquake_record::MALFORMED_RESPONSE_CLASS,
            Self::Unsupported => "unsupported",
            Self::Adapter => "adapter",
            Self::ClientBug => "client-bug",
            Self::Transport(class) | Self::Rejected(class) | Self::Aborted(class) => class,
        }
    }
}

impl ClientError {
    /// Returns the error for an operation that the client does not implement.
    pub fn unsupported() -> Self {
        ClientErrorKind::Unsupported.with("nothing was sent")
    }
}

#[cfg(test)]
mod tests {
    use super::ClientErrorKind::*;

    #[test]
    fn errors_keep_their_stored_format() {
        for (kind, stored) in [
            (ConnectionRefused, "connect: x"),
            (ConnectFailed, "connect: x"),
            (ConnectionLost, "connection: x"),
            (Transport("canceled"), "canceled: x"),
            (Timeout, "timeout: x"),
            (Rejected("not-leader"), "not-leader: x"),
            (MalformedResponse, "malformed: x"),
            (Aborted("conflict"), "conflict: x"),
            (Unsupported, "unsupported: x"),
            (Adapter, "adapter: x"),
            (ClientBug, "client-bug: x"),
        ] {
            assert_eq!(kind.with("x").to_string(), stored);
        }
    }
}
