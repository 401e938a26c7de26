//! Parsers for option values, which tolerate the variations that people and editors produce.

pub(crate) mod address;
pub(crate) mod file;
pub(crate) mod path;

pub(crate) use raft_driver_mio::input::{list, switch, trimmed};

/// Parses a positive number of bytes, with an optional unit.
pub(crate) fn size(text: &str) -> Result<usize, String> {
    let size = trimmed::<bytesize::ByteSize>(text).ok();
    // The parser saturates, so a very large result indicates an overflow.
    let size = size.and_then(|size| isize::try_from(size.as_u64()).ok());
    size.filter(|size| *size > 0)
        .map(isize::unsigned_abs)
        .ok_or_else(|| {
            format!(
                "`{text}` is not a valid size: use a positive number of bytes, such as 4096, 64KiB or 1.5GB"
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_or_decimal_units() {
        for (text, bytes) in [
            ("4096", 4096),
            ("64MiB", 64 << 20),
            (" 1 kib\r", 1024),
            ("1.5MB", 1_500_000),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in [
            "",
            "0",
            "-1",
            "1,5MB",
            "1 000",
            "1 5MB",
            "MiB",
            "5 parsecs",
            "99999999999PiB",
        ] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
