//! Timestamps as text, always in UTC.

use keyspace::Timestamp;
use types::datetime::from_unix_ms;
use types::{Datum, EvalContext, SqlType};

/// For example `2026-11-21 04:00:00.25+00`.
pub fn format_timestamp(at: Timestamp) -> String {
    format_ms(at.unix_ms())
}

fn format_ms(unix_ms: u64) -> String {
    Datum::TimestampTz(from_unix_ms(unix_ms)).describe(SqlType::TIMESTAMPTZ, &EvalContext::detached())
}

/// The name of a backup's folder, such as `20261121-040000.250000007`. The last digits are the timestamp's counter, so
/// names are unique and sort by time.
pub(crate) fn backup_name(at: Timestamp) -> String {
    let millis = at.unix_ms() % 1000;
    let seconds = format_ms(at.unix_ms() - millis).replace(['-', ':'], "").replace(' ', "-");
    format!("{}.{millis:03}{:06}", seconds.trim_end_matches("+00"), at.counter())
}

pub(crate) fn is_backup_name(name: &str) -> bool {
    name.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"00000000-000000.000000000")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_a_fixed_width() {
        let name = backup_name(Timestamp::new(1_795_233_600_050, 7));
        assert_eq!(name, "20261121-040000.050000007");
        assert!(is_backup_name(&name) && !is_backup_name("photos"));
    }
}
