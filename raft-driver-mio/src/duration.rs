//! Parses human-readable durations, such as `50ms`, `1.5s`, `1m30s` and `2 min`.

use std::time::Duration;

/// About 31 years, so that sums of durations do not overflow.
const MAX_DURATION: Duration = Duration::from_secs(1_000_000_000);

/// The text is not a valid duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a valid duration: use a number and a unit (us, ms, s, m, h, d), such as 50ms, 1.5s or 1m30s"
)]
pub struct DurationError(String);

/// Parses a sequence of numbers with units. Case is ignored, so `M` means minutes.
///
/// # Errors
///
/// The text is not a duration, or exceeds 31 years.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    // The micro sign and the Greek letter look alike.
    let plain = text
        .trim()
        .to_ascii_lowercase()
        .replace(['\u{b5}', '\u{3bc}'], "u");
    let duration = if plain == "0" {
        Some(Duration::ZERO)
    } else {
        sum(&plain)
    };
    duration
        .filter(|duration| *duration < MAX_DURATION)
        .ok_or_else(|| DurationError(text.to_owned()))
}

/// Uses humantime only for the units, because it would reject `.5s` and `0.0001h`, and read `1 5s` as 15 seconds.
fn sum(mut text: &str) -> Option<Duration> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut nanoseconds = 0.0;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let unit = humantime::parse_duration(&format!("1{}", unit.trim())).ok()?;
        nanoseconds += number.parse::<f64>().ok()? * unit.as_nanos() as f64;
        if rest.is_empty() {
            return Some(Duration::from_nanos(nanoseconds.round() as u64));
        }
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_with_units_are_durations() {
        assert_eq!(parse("50ms"), Ok(Duration::from_millis(50)));
        assert_eq!(parse("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(parse("250us"), Ok(Duration::from_micros(250)));
        assert_eq!(parse("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(parse("1 h"), Ok(Duration::from_secs(3600)));
        assert_eq!(parse("0s"), Ok(Duration::ZERO));
        for (text, millis) in [
            ("1m30s", 90_000),
            ("1 min 30 sec", 90_000),
            (" 1M\r", 60_000),
            ("500000µs", 500),
            (".5s", 500),
            ("2.s", 2000),
            ("0.0001h", 360),
            ("1d", 86_400_000),
            ("0", 0),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn anything_else_is_refused_by_name() {
        for text in [
            "",
            "50",
            "1m30",
            "1 5s",
            "1,5s",
            "ms",
            "-1s",
            "1.2.3s",
            "5 parsecs",
            "1e9h",
            "9999999999999999h",
            "٣s",
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.contains(text) && error.contains("50ms"), "{error}");
        }
    }
}
