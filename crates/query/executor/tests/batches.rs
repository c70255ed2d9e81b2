//! The sizes of batches.

use executor::Batch;
use types::Datum;

#[test]
fn a_shared_value_counts_once_for_each_row() {
    let (mut batch, large) = (Batch::default(), Datum::text("x".repeat(1000)));
    (0..10).for_each(|_| batch.push([Datum::Null, large.clone()]));
    let rows = batch.into_iter();
    assert_eq!([1, 2500, 1 << 20].map(|bytes| rows.count_reaching(bytes)), [1, 3, 10]);
}
