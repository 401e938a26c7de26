//! Parses human-readable durations, such as `50ms`, `1.5s`, `1m30s` and `2 min`.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

/// About 31 years, so that sums of durations do not overflow.
const MAX_DURATION: Duration = Duration::from_secs(1_000_000_000);

/// The text is not a valid duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a valid duration: use a number and a unit (us, ms, s, m, h, d), such as 50ms, 1.5s or 1m30s, with the largest \
     unit first, and a fraction only in the last"
)]
pub struct DurationError(String);

/// Parses a sequence of numbers with units. Case is ignored, so `M` means minutes.
///
/// # Errors
///
/// The text is not a duration, or exceeds 31 years.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    parse_lowercase(&text.trim().to_ascii_lowercase())
        .filter(|duration| *duration < MAX_DURATION)
        .ok_or_else(|| DurationError(text.to_owned()))
}

fn parse_lowercase(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    // jiff would read `1,500ms` as 1.5 ms, and `1:30:00` has no units.
    if text.contains([',', ':']) {
        return None;
    }
    // jiff has no fractions of a day, but it has those of an hour.
    if let Some(days) = text.trim_end_matches(['a', 'y', 's']).strip_suffix('d')
        && days.trim().parse::<f64>().is_ok()
    {
        return parse_lowercase(&format!("{days}h"))?.checked_mul(24);
    }
    let span = SpanParser::new().parse_span(text).ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours());
    duration.ok()?.try_into().ok()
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
        assert_eq!(parse("1 h"), Ok(Duration::from_hours(1)));
        assert_eq!(parse("0s"), Ok(Duration::ZERO));
        for (text, millis) in [
            ("1m30s", 90_000),
            ("1 min 30 sec", 90_000),
            ("2 min", 120_000),
            (" 1M\r", 60_000),
            ("500000µs", 500),
            ("1d", 86_400_000),
            ("0.5d", 43_200_000),
            ("1.5 days", 129_600_000),
            ("1d 12h", 129_600_000),
            ("1w", 604_800_000),
            ("0.25h", 900_000),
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
            ".5s",
            "1,5s",
            "ms",
            "-1s",
            "1.2.3s",
            "5 parsecs",
            "1e9h",
            "9999999999999999h",
            "18446744073709551615s1000000000ns",
            "1,500ms",
            "1:30:00",
            "5s ago",
            "-1.5d",
            "٣s",
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.contains(text) && error.contains("50ms"), "{error}");
        }
    }
}
