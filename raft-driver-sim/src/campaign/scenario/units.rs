//! Parses and prints durations, ranges and percentages. It uses only integers, so a scenario means
//! the same on every machine.

use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;
use core::time::Duration;

use jiff::fmt::friendly::SpanParser;
use serde::{Deserialize, Deserializer};

use super::ScenarioError;
use crate::random::Chance;
use crate::time::nanos;

const MAX_DECIMALS: usize = 9;
/// Millionths in one percent.
const PERCENT: u32 = 10_000;

/// A duration, such as `50ms`, `1.5s` or `1m30s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span(pub(crate) Duration);

/// A range of durations, such as `1ms..5ms`, or a single one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Spans(pub(super) RangeInclusive<Duration>);

/// A fraction in millionths, written as `10%` or `0.5%`. It may exceed 100 % for a clock rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Percent(pub(super) u32);

impl Percent {
    pub(super) fn chance(self) -> Result<Chance, ScenarioError> {
        if self.0 > 100 * PERCENT {
            return Err(ScenarioError(format!(
                "{self} is not a probability: use at most 100%"
            )));
        }
        Ok(Chance::millionths(self.0))
    }
}

/// Multiplies a decimal number with up to nine decimal places by `unit`, without floating point.
fn times(number: &str, unit: u64) -> Option<u64> {
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !digits(whole) || !digits(decimals) || decimals.len() > MAX_DECIMALS {
        return None;
    }
    let whole = whole.parse::<u64>().ok()?.checked_mul(unit)?;
    let part = u128::from(decimals.parse::<u64>().ok()?) * u128::from(unit);
    let part = part / 10_u128.pow(decimals.len() as u32);
    whole.checked_add(u64::try_from(part).ok()?)
}

/// The inverse of [`times`]: `value / unit` with as many decimals as it takes.
fn quotient(value: u64, unit: u64) -> String {
    let places = unit.ilog10() as usize;
    let text = format!("{}.{:0places$}", value / unit, value % unit);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

impl FromStr for Span {
    type Err = ScenarioError;

    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        if text == "0" {
            return Ok(Span(Duration::ZERO));
        }
        SpanParser::new()
            .parse_unsigned_duration(text.trim().to_ascii_lowercase())
            .ok()
            // jiff would read `1,500ms` as 1.5 ms.
            .filter(|_| !text.contains(','))
            .filter(|duration| u64::try_from(duration.as_nanos()).is_ok())
            .map(Span)
            .ok_or_else(|| {
                ScenarioError(format!(
                    "`{text}` is not a duration: write a number and a unit (ns, us, ms, s, m, h), as in 50ms, 1.5s or 1m30s"
                ))
            })
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, unit) = if self.0 < Duration::from_secs(1) {
            ("ms", 1_000_000)
        } else {
            ("s", 1_000_000_000)
        };
        write!(f, "{}{name}", quotient(nanos(self.0), unit))
    }
}

impl FromStr for Spans {
    type Err = ScenarioError;

    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        let (from, to) = text.split_once("..").unwrap_or((text, text));
        let Span(from) = from.trim().parse()?;
        let Span(to) = to.trim().parse()?;
        if from > to {
            return Err(ScenarioError(format!(
                "`{text}` is not a range: put the smaller value first"
            )));
        }
        Ok(Spans(from..=to))
    }
}

impl fmt::Display for Spans {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", Span(*self.0.start()), Span(*self.0.end()))
    }
}

impl FromStr for Percent {
    type Err = ScenarioError;

    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        text.strip_suffix('%')
            .and_then(|number| u32::try_from(times(number.trim(), u64::from(PERCENT))?).ok())
            .map(Percent)
            .ok_or_else(|| {
                ScenarioError(format!(
                    "`{text}` is not a percentage: write a number and a percent sign, as in 10% or 0.5%"
                ))
            })
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", quotient(u64::from(self.0), u64::from(PERCENT)))
    }
}

macro_rules! deserialize_from_text {
    ($($type:ty),*) => {$(
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    )*};
}

deserialize_from_text!(Span, Spans, Percent);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_with_units_are_read_and_written_exactly() {
        for (text, nanos) in [
            ("1.5s", 1_500_000_000),
            ("0.000001ms", 1),
            ("20ms", 20_000_000),
        ] {
            assert_eq!(text.parse(), Ok(Span(Duration::from_nanos(nanos))));
            assert_eq!(Span(Duration::from_nanos(nanos)).to_string(), text);
        }
        for (text, seconds) in [
            ("2m", 120),
            ("2M", 120),
            ("1m30s", 90),
            ("1m 30s", 90),
            ("5 s", 5),
            ("1h", 3_600),
        ] {
            assert_eq!(text.parse(), Ok(Span(Duration::from_secs(seconds))));
        }
        let ms = Duration::from_millis;
        assert_eq!("1ms..5ms".parse(), Ok(Spans(ms(1)..=ms(5))));
        for (text, millionths) in [("0.5%", 5_000), ("400%", 4_000_000), ("99.0001%", 990_001)] {
            assert_eq!(text.parse(), Ok(Percent(millionths)));
            assert_eq!(Percent(millionths).to_string(), text);
        }
    }

    #[test]
    fn errors_name_the_text_and_give_an_example() {
        for text in [
            "",
            "5",
            "ms",
            "-1s",
            "1.2.3s",
            "1.s",
            "99999999999999m",
            "1m30",
            "1,500ms",
            "18446744073709551615s1000000000ns",
        ] {
            let error = text.parse::<Span>().expect_err(text);
            assert!(
                error.0.contains(text) && error.0.contains("50ms"),
                "{error}"
            );
        }
        for text in ["5", "%", "-1%"] {
            assert!(text.parse::<Percent>().expect_err(text).0.contains("10%"));
        }
        assert!(Percent(1_010_000).chance().is_err());
        let error = "5ms..1ms".parse::<Spans>().expect_err("reversed");
        assert!(error.0.contains("smaller"));
    }
}
