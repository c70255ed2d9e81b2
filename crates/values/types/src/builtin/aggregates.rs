//! The rows of `pg_aggregate` (data/aggregates.tsv). An [`AggregateKind`] is the aggregate's `pg_proc` OID.

use std::sync::LazyLock;

use super::procs::{self, FunctionEntry, FunctionKind};
use crate::table::{Fields, StaticMap, read_with_extensions};
use crate::{FunctionId, Oid};

/// The `pg_proc` OID of an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AggregateKind(pub u32);

#[derive(Clone, Debug)]
pub struct AggregateEntry {
    pub id: AggregateKind,
    /// Name, arguments and result.
    pub function: &'static FunctionEntry,
    /// `n` ordinary, `o` ordered-set, `h` hypothetical-set.
    pub kind: char,
    pub direct_args: u16,
    pub transition: FunctionId,
    pub finish: Option<FunctionId>,
    pub state: Oid,
    /// For min and max: the operator by which the result sorts first.
    pub sort_operator: Option<Oid>,
    pub initial: &'static str,
}

static AGGREGATES: LazyLock<StaticMap<u32, AggregateEntry>> = LazyLock::new(|| {
    let entries = read_with_extensions(
        concat!(include_str!("../../data/aggregates.tsv"), include_str!("../../data/added_aggregates.tsv")),
        include_str!("../../data/extension_aggregates.tsv"),
        read,
    )
    .into_iter();
    entries.map(|entry| (entry.id.0, entry)).collect()
});

fn read(_: Option<&'static str>, mut row: Fields) -> AggregateEntry {
    let id: u32 = row.number();
    AggregateEntry {
        id: AggregateKind(id),
        function: procs::by_id(FunctionId(id)).expect("each aggregate is a function"),
        kind: row.letter(),
        direct_args: row.number(),
        transition: FunctionId(row.number()),
        finish: Some(FunctionId(row.number())).filter(|id| id.0 != 0),
        state: row.oid(),
        sort_operator: Some(row.oid()).filter(|oid| oid.0 != 0),
        initial: row.text(),
    }
}

/// The aggregates among the overloads of a name.
pub fn by_name(name: &str) -> impl Iterator<Item = &'static AggregateEntry> {
    let overloads = procs::by_name(name).iter().filter(|entry| entry.kind == FunctionKind::Aggregate);
    overloads.filter_map(|entry| by_kind(AggregateKind(entry.id.0)))
}

pub fn by_kind(kind: AggregateKind) -> Option<&'static AggregateEntry> {
    AGGREGATES.get(&kind.0)
}

/// All aggregates, sorted by OID.
pub fn all() -> Vec<&'static AggregateEntry> {
    let mut entries: Vec<_> = AGGREGATES.values().collect();
    entries.sort_by_key(|entry| entry.id.0);
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlType;

    #[test]
    fn aggregates_are_functions() {
        assert!(
            by_name("sum")
                .any(|entry| *entry.function.args == [SqlType::INT8.oid]
                    && entry.function.result == SqlType::NUMERIC.oid)
        );
        assert_eq!(by_name("lower").count(), 0, "lower is a function of text and of ranges, not an aggregate");
        assert!(all().iter().all(|entry| entry.function.kind == FunctionKind::Aggregate));
    }
}
