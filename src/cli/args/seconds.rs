//! Parser for flags that take a number of seconds, or a duration such as `1h`.

use std::str::FromStr;

use crate::api::duration::parse_timeout;

/// Parses `90` or `1m30s` as a number of seconds.
pub(crate) fn parse<T: FromStr>(text: &str) -> Result<T, String> {
    if let Ok(seconds) = text.parse() {
        return Ok(seconds);
    }

    if text.parse::<f64>().is_err() {
        let duration = parse_timeout(text).map_err(|reason| reason.to_string())?;
        if let Ok(seconds) = duration.as_secs_f64().to_string().parse() {
            return Ok(seconds);
        }
    }
    Err("expected whole seconds within the flag's range, such as 90 or 1h30m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_and_durations_are_accepted() {
        for (text, seconds) in [("90", 90), ("1h", 3_600), ("1m30s", 90), ("0s", 0)] {
            assert_eq!(parse::<i32>(text), Ok(seconds));
        }
        assert_eq!(parse::<f32>("1500ms"), Ok(1.5));
        for text in ["1500ms", "1.5", "19h", "-1", "1d", ""] {
            assert!(parse::<u16>(text).is_err(), "{text}");
        }
    }
}
