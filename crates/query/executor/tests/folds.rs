//! The aggregates of incremental views, from which values can be removed.

#[path = "../src/incremental/consistency.rs"]
mod consistency;
#[allow(dead_code, reason = "the tests need only a part of it")]
#[path = "../src/incremental/fold.rs"]
mod fold;

use planner::optimise::incremental::FoldKind;
use types::{Datum, SqlType};

use self::fold::FoldState;

/// The sum after `removed` has been added and removed again, which must equal `kept`.
fn sum_after(kept: &Datum, removed: &Datum, ty: SqlType) -> Datum {
    let mut state = FoldState::default();
    for (value, weight) in [(removed, 2), (kept, 1), (removed, -2)] {
        state.add(FoldKind::Sum, value, weight).unwrap();
    }
    state.result(FoldKind::Sum, ty).unwrap()
}

#[test]
fn a_removed_value_leaves_no_trace() {
    let kept = Datum::Float8(0.1);
    for removed in [1e300, 5e-324, f64::NAN, f64::NEG_INFINITY] {
        assert!(sum_after(&kept, &Datum::Float8(removed), SqlType::FLOAT8).is_identical(&kept), "{removed}");
    }
    let numeric = |text: &str| Datum::Numeric(text.parse().unwrap());
    for removed in ["0.00001", "1e60", "NaN", "Infinity"] {
        let sum = sum_after(&numeric("1.50"), &numeric(removed), SqlType::NUMERIC);
        assert!(sum.is_identical(&numeric("1.50")), "{removed}: {sum:?}");
    }
}

#[test]
fn a_sum_of_negative_zeros_is_negative() {
    for zero in [0.0_f64, -0.0] {
        let sum = sum_after(&Datum::Float8(zero), &Datum::Float8(-zero), SqlType::FLOAT8);
        assert!(matches!(sum, Datum::Float8(sum) if sum.to_bits() == zero.to_bits()), "{zero}");
    }
}

#[test]
fn a_value_that_was_never_added_cannot_be_removed() {
    let error = FoldState::default().add(FoldKind::Count, &Datum::Int4(1), -1).unwrap_err();
    assert_eq!(error.state(), sqlstate::DATA_CORRUPTED);
}
