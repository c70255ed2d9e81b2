//! The relations that hold only PostgreSQL 15's initial rows, and those that are always empty.

use std::sync::LazyLock;

use catalog::builtin::PG_CATALOG;
use catalog::tsv::{lines, number};
use catalog::virtual_relations::{VirtualRelation, by_name};
use sqlstate::{SqlError, SqlResult};
use types::{Oid, Row};

use crate::row::{Fixed, row};
use crate::selection::Selection;

const LANGUAGE: &str = include_str!("../data/language.tsv");
const TABLESPACE: &str = include_str!("../data/tablespace.tsv");

/// These list objects, activities and statistics that Cairn does not have.
const EMPTY: &[&str] = &[
    "pg_aios",
    "pg_conversion",
    "pg_file_settings",
    "pg_foreign_data_wrapper",
    "pg_foreign_server",
    "pg_foreign_table",
    "pg_largeobject",
    "pg_largeobject_metadata",
    "pg_replication_origin",
    "pg_replication_origin_status",
    "pg_rules",
    "pg_seclabel",
    "pg_seclabels",
    "pg_shseclabel",
    "pg_stat_io",
    "pg_stat_progress_analyze",
    "pg_stat_progress_basebackup",
    "pg_stat_progress_cluster",
    "pg_stat_progress_vacuum",
    "pg_stat_recovery_prefetch",
    "pg_stat_replication_slots",
    "pg_stat_slru",
    "pg_stat_user_functions",
    "pg_stat_wal_receiver",
    "pg_stat_xact_user_functions",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_transform",
    "pg_user_mapping",
    "pg_user_mappings",
];

pub(super) fn rows(name: &str, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    if EMPTY.contains(&name) {
        return Ok(Vec::new());
    }
    /// The rows of each relation are built on first use.
    macro_rules! fixed {
        ($($relation:literal => $make:expr;)*) => {
            match name {
                $($relation => {
                    static ROWS: LazyLock<Fixed> = LazyLock::new(|| {
                        let relation = by_name(PG_CATALOG, $relation).expect("it is one of PostgreSQL's");
                        let make: fn(&'static VirtualRelation) -> Vec<Row> = $make;
                        Fixed::new(make(relation))
                    });
                    Some(ROWS.rows(selection))
                })*
                _ => None,
            }
        };
    }
    let rows = fixed! {
        "pg_am" => |r| data(include_str!("../data/am.tsv"), |line| row! { r;
            oid: oid(line[0]), amname: line[1], amhandler: oid(line[2]), amtype: line[3] });
        "pg_language" => |r| data(LANGUAGE, |line| row! { r;
            oid: oid(line[0]), lanname: line[1], lanowner: oid(line[2]), lanispl: line[3] == "1",
            lanpltrusted: line[4] == "1", lanplcallfoid: oid(line[5]), laninline: oid(line[6]), lanvalidator: oid(line[7]) });
        "pg_tablespace" => |r| data(TABLESPACE, |line| row! { r;
            oid: oid(line[0]), spcname: line[1], spcowner: oid(line[2]) });
        "pg_amop" => |r| data(include_str!("../data/amop.tsv"), |line| row! { r;
            oid: oid(line[0]), amopfamily: oid(line[1]), amoplefttype: oid(line[2]), amoprighttype: oid(line[3]),
            amopstrategy: number::<i16>(line[4]), amoppurpose: line[5], amopopr: oid(line[6]), amopmethod: oid(line[7]),
            amopsortfamily: oid(line[8]) });
        "pg_amproc" => |r| data(include_str!("../data/amproc.tsv"), |line| row! { r;
            oid: oid(line[0]), amprocfamily: oid(line[1]), amproclefttype: oid(line[2]), amprocrighttype: oid(line[3]),
            amprocnum: number::<i16>(line[4]), amproc: oid(line[5]) });
    };
    rows.ok_or_else(|| SqlError::not_supported(format!("relation \"{name}\"")))
}

fn oid(text: &str) -> Oid {
    Oid(number(text))
}

fn data(text: &'static str, make: impl Fn(Vec<&'static str>) -> Row) -> Vec<Row> {
    lines(text).map(make).collect()
}

/// The comments on built-in objects, as OID, system catalog and text.
pub(super) fn descriptions() -> impl Iterator<Item = (Oid, Oid, &'static str)> {
    lines(include_str!("../data/description.tsv")).map(|line| (oid(line[0]), oid(line[1]), line[3]))
}

/// The rows of `pg_language`, as OID and name.
pub fn language_oids() -> impl Iterator<Item = (Oid, &'static str)> {
    lines(LANGUAGE).map(|line| (oid(line[0]), line[1]))
}

/// The rows of `pg_tablespace`, as OID and name.
pub fn tablespace_oids() -> impl Iterator<Item = (Oid, &'static str)> {
    lines(TABLESPACE).map(|line| (oid(line[0]), line[1]))
}
