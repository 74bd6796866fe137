//! Summarizes the bytes on a connection as Redis commands, or as HTTP/2 frames and the Raft messages that they
//! contain.

use keyquake_cluster::FrameHeader;

/// The maximum number of messages in a summary, and of characters per argument.
const SHOWN: usize = 4;
const LONGEST: usize = 40;

/// The size of the gRPC message prefix, which holds the compression flag and the length.
const GRPC_HEAD: usize = 5;

/// The types of Raft messages that nodes send, with etcd's type codes.
const RAFT: [(u64, &str); 11] = [
    (3, "append"),
    (4, "append response"),
    (5, "vote request"),
    (6, "vote"),
    (7, "snapshot"),
    (8, "heartbeat"),
    (9, "heartbeat response"),
    (14, "timeout now"),
    (15, "read index"),
    (17, "pre-vote request"),
    (18, "pre-vote"),
];

pub fn describe(bytes: &[u8]) -> String {
    let messages = match bytes.first() {
        Some(b'*' | b'$' | b'+' | b'-' | b':') => redis(bytes),
        _ => http2(bytes),
    };
    match &messages[..] {
        [] => "unknown protocol".to_owned(),
        few if few.len() <= SHOWN => few.join(", "),
        many => format!("{}, …", many[..SHOWN].join(", ")),
    }
}

/// Returns the command, or the first line of a response.
fn redis(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let is_length = |line: &&str| !line.starts_with(['*', '$']) && !line.is_empty();
    let args: Vec<String> = text
        .split("\r\n")
        .filter(is_length)
        .take(SHOWN)
        .map(|arg| arg.chars().take(LONGEST).collect())
        .collect();
    vec![args.join(" ")]
}

fn http2(mut bytes: &[u8]) -> Vec<String> {
    let mut messages = Vec::new();
    while let Some((head, rest)) = FrameHeader::parse(bytes) {
        let Some(name) = head.name() else {
            break;
        };
        let content = &rest[..head.length.min(rest.len())];
        let raft = head.is_data().then(|| raft(content)).flatten();
        messages.push(raft.unwrap_or_else(|| name.to_owned()));
        bytes = &rest[content.len()..];
    }
    messages
}

/// Describes the Raft message inside a gRPC message. Returns `None` for any other payload.
fn raft(content: &[u8]) -> Option<String> {
    let outer = fields(content.get(GRPC_HEAD..)?)?;
    let [(1, ProtobufField::Bytes(message))] = outer[..] else {
        return None;
    };
    let inner = fields(message)?;
    let number = |wanted: u64| {
        inner.iter().find_map(|(number, field)| match field {
            ProtobufField::Number(value) if *number == wanted => Some(*value),
            _ => None,
        })
    };
    let kind = number(1)?;
    let (_, name) = RAFT.iter().find(|(number, _)| *number == kind)?;
    // In etcd's `raftpb.Message`, field 1 is the type, 4 the term, 6 the index and 7 an entry.
    let entries = inner.iter().filter(|(number, _)| *number == 7).count();
    let mut text = format!("{name} of term {}", number(4)?);
    if entries > 0 {
        let noun = if entries == 1 { "entry" } else { "entries" };
        let index = number(6).unwrap_or(0);
        text += &format!(" with {entries} {noun} after index {index}");
    }
    Some(text)
}

enum ProtobufField<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Parses the fields of a protobuf message, with their field numbers. Returns `None` if the bytes can't be parsed.
fn fields(mut bytes: &[u8]) -> Option<Vec<(u64, ProtobufField<'_>)>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let tag = varint(&mut bytes)?;
        let field = match tag & 7 {
            0 => ProtobufField::Number(varint(&mut bytes)?),
            2 => {
                let length = usize::try_from(varint(&mut bytes)?).ok()?;
                let (content, rest) = bytes.split_at_checked(length)?;
                bytes = rest;
                ProtobufField::Bytes(content)
            }
            _ => return None,
        };
        fields.push((tag >> 3, field));
    }
    Some(fields)
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (first, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(first & 0x7f) << shift;
        if first & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_redis_commands_and_raft_messages() {
        let get = b"*2\r\n$3\r\nGET\r\n$6\r\nkq-r-2\r\n";
        assert_eq!(describe(get), "GET kq-r-2");
        assert_eq!(describe(b"+OK\r\n"), "+OK");
        let ping = [0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
        assert_eq!(describe(&ping), "PING");
        // Type 3, term 3, index 41, two empty entries.
        let append = [8, 3, 32, 3, 48, 41, 58, 0, 58, 0];
        let grpc = [&[0, 0, 0, 0, 12, 10, 10][..], &append].concat();
        let frame = [&[0, 0, grpc.len() as u8, 0, 0, 0, 0, 0, 1][..], &grpc].concat();
        assert_eq!(
            describe(&[&frame[..], &ping].concat()),
            "append of term 3 with 2 entries after index 41, PING"
        );
        assert_eq!(describe(&[0xff; 20]), "unknown protocol");
    }
}
