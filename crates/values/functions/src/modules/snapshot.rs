//! The functions of pg_snapshot and txid_snapshot.

use types::Datum;
use types::convert::FromDatum;
use types::modules::snapshot::Snapshot;

use crate::native::{Module, column, scalar};

pub(super) const MODULE: Module = Module {
    functions: &[&[
        scalar!("pg_snapshot_xmin", |snapshot: &Snapshot| snapshot.xmin),
        scalar!("pg_snapshot_xmax", |snapshot: &Snapshot| snapshot.xmax),
        scalar!("pg_visible_in_snapshot", |xid: i64, snapshot: &Snapshot| {
            xid < snapshot.xmax && snapshot.in_progress.binary_search(&xid).is_err()
        }),
    ]],
    set_functions: &[("pg_snapshot_xip", |_, args| {
        Ok(column(<&Snapshot>::from_datum(args[0])?.in_progress.iter().copied().map(Datum::Int8).collect()))
    })],
    ..Module::EMPTY
};
