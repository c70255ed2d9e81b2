//! The keys that lie between the bounds of a scan.

#[allow(dead_code, reason = "the tests need only a part of it")]
#[path = "../src/spans/convert.rs"]
mod convert;
#[allow(dead_code, reason = "the tests need only a part of it")]
#[path = "../src/spans/interval.rs"]
mod interval;

use types::keys::{self, KeyColumn};
use types::{Datum, SqlType};

use self::convert::Position;
use self::interval::{Interval, text_after};

/// Which of NULL, 1 … 5 lie between the bounds.
fn found(descending: bool, nulls_first: bool, lower: Option<(i32, bool)>, upper: Option<(i32, bool)>) -> String {
    let column = KeyColumn { ty: SqlType::INT4, descending, nulls_first };
    let mut interval = Interval::default();
    lower.inspect(|(value, inclusive)| interval.above(Position::At(Datum::Int4(*value)), *inclusive));
    upper.inspect(|(value, inclusive)| interval.below(Position::At(Datum::Int4(*value)), *inclusive));
    let span = interval.span(b"p".to_vec(), &column).unwrap();
    let mut out = String::new();
    for value in [Datum::Null].into_iter().chain((1..=5).map(Datum::Int4)) {
        let mut key = b"p".to_vec();
        keys::put(&mut key, &value, &column).unwrap();
        key.push(b'x');
        if span.contains(&key) {
            out.push_str(&match value {
                Datum::Int4(value) => value.to_string(),
                _ => "N".to_owned(),
            });
        }
    }
    out
}

#[test]
fn bounds_leave_out_nulls_and_know_directions() {
    for descending in [false, true] {
        for nulls_first in [false, true] {
            let found = |lower, upper| found(descending, nulls_first, lower, upper);
            assert_eq!(found(Some((2, true)), Some((4, true))), "234");
            assert_eq!(found(Some((2, false)), Some((4, false))), "3");
            assert_eq!(found(Some((4, true)), None), "45");
            assert_eq!(found(Some((4, false)), None), "5");
            assert_eq!(found(None, Some((2, true))), "12");
            assert_eq!(found(None, Some((2, false))), "1");
            assert_eq!(found(None, None), "12345");
            assert_eq!(found(Some((4, true)), Some((2, true))), "");
        }
    }
}

#[test]
fn the_text_after_a_prefix_skips_surrogates_and_carries() {
    assert_eq!(text_after("ab").as_deref(), Some("ac"));
    assert_eq!(text_after("a\u{d7ff}").as_deref(), Some("a\u{e000}"));
    assert_eq!(text_after("a\u{10ffff}").as_deref(), Some("b"));
    assert_eq!(text_after(""), None);
}
