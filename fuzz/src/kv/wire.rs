//! A client's side of the Redis protocol. It shares no code with the store.

/// A response, in either version of the protocol.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Response {
    Nil,
    Number(i64),
    Text(Vec<u8>),
    Error(String),
    List(Vec<Response>),
}

pub(super) fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    bytes
}

/// Panics unless the bytes are complete responses.
pub(super) fn responses(mut bytes: &[u8]) -> Vec<Response> {
    std::iter::from_fn(|| (!bytes.is_empty()).then(|| response(&mut bytes))).collect()
}

fn response(bytes: &mut &[u8]) -> Response {
    let end = bytes.iter().position(|byte| b"\r\n".contains(byte));
    let (kind, line) = take(bytes, end.expect("a whole line"))
        .split_first()
        .expect("a type");
    let text = String::from_utf8_lossy(line);
    let length = || text.parse::<usize>().expect("a length");
    match kind {
        b'_' => Response::Nil,
        b'$' | b'*' if text == "-1" => Response::Nil,
        b':' => Response::Number(text.parse().expect("a number")),
        b'+' => Response::Text(line.to_vec()),
        b'-' => Response::Error(text.into_owned()),
        b'$' | b'=' => Response::Text(take(bytes, length()).to_vec()),
        b'*' | b'>' => Response::List((0..length()).map(|_| response(bytes)).collect()),
        b'%' => Response::List((0..2 * length()).map(|_| response(bytes)).collect()),
        _ => panic!("no response begins with {kind}"),
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(length);
    *bytes = rest.strip_prefix(b"\r\n").expect("the end of a line");
    taken
}
