//! Explains why a file is not text. The fuzz target for backups compiles this file too, so it imports nothing.

/// Says what is wrong with content that is not UTF-8. Only text may be told to be saved as UTF-8, because that destroys any other file.
pub(crate) fn not_utf8(bytes: &[u8]) -> &'static str {
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "the file is UTF-16: save it as UTF-8",
        // gzip, Zstandard, xz, bzip2 and ZIP.
        [0x1f, 0x8b, ..]
        | [0x28, 0xb5, 0x2f, 0xfd, ..]
        | [0xfd, b'7', b'z', b'X', b'Z', ..]
        | [b'B', b'Z', b'h', ..]
        | [b'P', b'K', 3, 4, ..] => "the file is compressed: decompress it",
        _ if bytes.iter().any(is_control) => "the file is binary, not text",
        _ => "the file is not valid UTF-8: if it is text in another encoding, save a copy as UTF-8",
    }
}
