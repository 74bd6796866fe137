//! The frames of the NATS text protocol. Each frame is one line, and a message's line is followed by its header and
//! payload.

use std::fmt::Write;
use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio_util::codec::{Decoder, Encoder};

/// The maximum length of a line from the server.
const LINE_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a message from the server.
const MESSAGE_BYTES_MAX: usize = 1 << 28;
const LINE_END: &[u8] = b"\r\n";
const HEADER_PREFIX: &str = "NATS/1.0";

/// A frame sent by the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// Server information, sent on connect and whenever the cluster changes.
    Info {
        /// The maximum message size that the server accepts, in bytes.
        max_payload: usize,
    },
    Message(Message),
    Ping,
    Pong,
    Done,
    Error(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) subject: String,
    /// The status in the header, which is sent instead of a payload.
    pub(super) status: Option<u16>,
    pub(super) payload: Bytes,
}

pub(super) struct Codec;

impl Decoder for Codec {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Frame>> {
        let end = buffer.windows(2).position(|two| two == LINE_END);
        let Some(end) = end else {
            return if buffer.len() > LINE_BYTES_MAX {
                Err(malformed("unterminated line"))
            } else {
                Ok(None)
            };
        };
        let line = std::str::from_utf8(&buffer[..end]).map_err(|_| malformed("invalid UTF-8"))?;
        let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
        let frame = match verb {
            "INFO" => info(rest)?,
            "PING" => Frame::Ping,
            "PONG" => Frame::Pong,
            "+OK" => Frame::Done,
            "-ERR" => Frame::Error(rest.trim_matches('\'').to_owned()),
            "MSG" | "HMSG" => {
                let sizes = Sizes::read(rest, verb == "HMSG").ok_or_else(|| malformed(line))?;
                return Ok(message(buffer, end + LINE_END.len(), sizes));
            }
            _ => return Err(malformed(line)),
        };
        buffer.advance(end + LINE_END.len());
        Ok(Some(frame))
    }
}

fn info(text: &str) -> io::Result<Frame> {
    #[derive(serde::Deserialize)]
    struct Info {
        max_payload: usize,
    }
    let Info { max_payload } = serde_json::from_str(text)?;
    Ok(Frame::Info { max_payload })
}

/// The parsed first line of a message.
struct Sizes {
    subject: String,
    header: usize,
    /// The combined length of the header and payload.
    total: usize,
}

impl Sizes {
    /// Parses the subject, the subscription ID, an optional reply subject, and one or two lengths.
    fn read(line: &str, has_header: bool) -> Option<Sizes> {
        let tokens: Vec<&str> = line.split_ascii_whitespace().collect();
        let (total, others) = tokens.split_last()?;
        let total = total.parse().ok()?;
        let header = if has_header {
            others.last()?.parse().ok()?
        } else {
            0
        };
        let names = others.len() - usize::from(has_header);
        let fits = (2..=3).contains(&names) && header <= total && total <= MESSAGE_BYTES_MAX;
        fits.then(|| Sizes {
            subject: tokens[0].to_owned(),
            header,
            total,
        })
    }
}

/// Removes a message from the buffer, or returns `None` if it is not complete yet. The message's first line ends at
/// `start`.
fn message(buffer: &mut BytesMut, start: usize, sizes: Sizes) -> Option<Frame> {
    let frame_len = start + sizes.total + LINE_END.len();
    if buffer.len() < frame_len {
        buffer.reserve(frame_len - buffer.len());
        return None;
    }
    buffer.advance(start);
    let mut payload = buffer.split_to(sizes.total).freeze();
    buffer.advance(LINE_END.len());
    let header = payload.split_to(sizes.header);
    Some(Frame::Message(Message {
        subject: sizes.subject,
        status: status(&header),
        payload,
    }))
}

fn status(header: &[u8]) -> Option<u16> {
    let line = std::str::from_utf8(header).ok()?.lines().next()?;
    let rest = line.strip_prefix(HEADER_PREFIX)?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

fn malformed(what: &str) -> io::Error {
    let shown: String = what.chars().take(100).collect();
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("invalid NATS frame: {shown:?}"),
    )
}

impl Encoder<Vec<u8>> for Codec {
    type Error = io::Error;

    fn encode(&mut self, frames: Vec<u8>, buffer: &mut BytesMut) -> io::Result<()> {
        buffer.extend_from_slice(&frames);
        Ok(())
    }
}

/// Builds the frame that publishes a message with at most one header field. The response goes to `reply`.
pub(super) fn publication(
    subject: &str,
    reply: &str,
    field: Option<(&str, u64)>,
    payload: &[u8],
) -> Vec<u8> {
    let header = match field {
        Some((name, value)) => format!("{HEADER_PREFIX}\r\n{name}: {value}\r\n\r\n"),
        None => String::new(),
    };
    let total = header.len() + payload.len();
    let mut line = match field {
        Some(_) => format!("HPUB {subject} {reply} {} {total}", header.len()),
        None => format!("PUB {subject} {reply} {total}"),
    };
    // Writing to a `String` can't fail.
    let _ = write!(line, "\r\n{header}");
    [line.as_bytes(), payload, LINE_END].concat()
}

#[cfg(test)]
mod frame_tests {
    use super::*;

    const SENT: &[u8] = b"INFO {\"server_id\":\"A\",\"max_payload\":1048576}\r\n+OK\r\n\
        MSG _INBOX.a.1 1 3\r\nv\r\n\r\nMSG _INBOX.a.2 1 reply.here 0\r\n\r\n\
        HMSG _INBOX.a.3 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n\
        HMSG _INBOX.a.4 1 22 24\r\nNATS/1.0\r\nKey: abc\r\n\r\nok\r\nPING\r\n-ERR 'Stale Connection'\r\n";

    fn expected() -> Vec<Frame> {
        let message = |subject: &str, status, payload: &'static [u8]| {
            Frame::Message(Message {
                subject: subject.to_owned(),
                status,
                payload: Bytes::from_static(payload),
            })
        };
        vec![
            Frame::Info {
                max_payload: 1 << 20,
            },
            Frame::Done,
            message("_INBOX.a.1", None, b"v\r\n"),
            message("_INBOX.a.2", None, b""),
            message("_INBOX.a.3", Some(503), b""),
            message("_INBOX.a.4", None, b"ok"),
            Frame::Ping,
            Frame::Error("Stale Connection".to_owned()),
        ]
    }

    #[test]
    fn decodes_frames_from_any_chunk_size() {
        for chunk_size in [1, 2, 7, SENT.len()] {
            let (mut buffer, mut found) = (BytesMut::new(), Vec::new());
            for bytes in SENT.chunks(chunk_size) {
                buffer.extend_from_slice(bytes);
                while let Some(frame) = Codec.decode(&mut buffer).unwrap() {
                    found.push(frame);
                }
            }
            assert_eq!(found, expected(), "in pieces of {chunk_size}");
            assert!(buffer.is_empty());
        }
    }

    #[test]
    fn rejects_invalid_frames() {
        for sent in [
            "HTTP/1.1 400 Bad Request\r\n",
            "MSG a 1\r\n",
            "MSG a 1 99999999999\r\n",
            "HMSG a 1 9 8\r\n",
            "INFO {}\r\n",
        ] {
            let mut buffer = BytesMut::from(sent);
            assert!(Codec.decode(&mut buffer).is_err(), "{sent}");
        }
    }

    #[test]
    fn publication_has_correct_lengths() {
        let plain = publication("a.b", "in.1", None, b"12345");
        assert_eq!(plain, b"PUB a.b in.1 5\r\n12345\r\n");
        let with_field = publication("a.b", "in.2", Some(("Seq", 17)), b"xy");
        let expected = b"HPUB a.b in.2 21 23\r\nNATS/1.0\r\nSeq: 17\r\n\r\nxy\r\n";
        assert_eq!(with_field, expected);
    }
}
