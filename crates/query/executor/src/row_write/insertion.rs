//! Foresees the keys of an INSERT's rows without a request, either exactly or as narrow spans.

use std::ops::RangeInclusive;
use std::sync::Arc;

use catalog::StoredExpr;
use functions::Expr;
use keyspace::{Key, Slices, Span, Timestamp};
use planner::plan::expression::is_volatile;
use planner::plan::write::Operation;
use planner::plan::{Modify, Node};
use types::{Datum, EvalContext, FunctionId, Oid, SqlType};

use crate::may_wait;
use crate::row_format::TableFormat;
use crate::write::row_id;

/// A statement with more rows already shares its requests among them.
const ROWS_MAX: usize = 64;

/// The span of a serial key covers this many values after the session's last one. That bounds the search for a lost outcome.
/// A session falls further behind only if it makes a tiny share of the table's inserts.
const SERIAL_WINDOW: i64 = 8192;

/// `gen_random_uuid` and `uuidv4`.
const RANDOM_UUID: [FunctionId; 2] = [FunctionId(3432), FunctionId(6428)];

/// An `INSERT … VALUES`.
pub struct Insertion {
    format: Arc<TableFormat>,
    row_count: usize,
    keys: Keys,
    pub(super) serials: Vec<Serial>,
    locking_reads: i32,
}

/// An integer column that is `nextval` of the same sequence in each row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Serial {
    pub position: usize,
    pub sequence: Oid,
    ty: SqlType,
}

enum Keys {
    RowIds,
    /// The leading parts of each row's key, and the serial column that follows them unless they are the whole key.
    Columns {
        leading: Vec<Vec<Expr>>,
        serial: Option<Serial>,
    },
}

/// Where the rows of one execution are going to be stored.
#[derive(Default)]
pub struct WriteScope {
    /// At least one. They are disjoint, and in the order of the rows.
    pub spans: Vec<Span>,
    /// The random numbers from which the statement must make the UUIDs of its keys.
    pub random: Vec<u64>,
}

impl Insertion {
    pub(super) fn of(node: &Modify, format: &Arc<TableFormat>) -> Option<Insertion> {
        let (Operation::Insert(on_conflict), Node::Values { rows }) = (&node.operation, &node.input.node) else {
            return None;
        };
        let (first, primary) = (rows.first().filter(|_| rows.len() <= ROWS_MAX)?, format.primary());
        let serial_at = |position: usize| {
            let serial = Serial::of(first, position)?;
            rows.iter().all(|row| Serial::of(row, position) == Some(serial)).then_some(serial)
        };
        let serials: Vec<Serial> = (0..first.len()).filter_map(serial_at).collect();
        // A conflict takes a sequence value that no row shows.
        if on_conflict.is_some() && !serials.is_empty() {
            return None;
        }
        let keys = if primary.key.iter().any(|(_, position)| *position >= first.len()) {
            Keys::RowIds
        } else {
            let mut serial = None;
            let positions = primary.key.iter().map(|(_, position)| *position).take_while(|position| {
                serial = serials.iter().find(|it| it.position == *position).copied();
                serial.is_none()
            });
            let positions: Vec<usize> = positions.collect();
            let is_foreseeable = |expr: &&Expr| is_random_uuid(expr) || !is_volatile(expr) && !may_wait(expr);
            let parts = |row: &Vec<Expr>| -> Option<Vec<Expr>> {
                positions.iter().map(|position| row.get(*position).filter(is_foreseeable).cloned()).collect()
            };
            Keys::Columns { leading: rows.iter().map(parts).collect::<Option<_>>()?, serial }
        };
        // The shard of a key depends on all its parts.
        if !matches!(keys, Keys::Columns { serial: None, .. }) && primary.shard_prefixes().nth(1).is_some() {
            return None;
        }
        let has_references = !node.table.foreign_keys.is_empty();
        let has_unique_index = node.table.indexes.iter().skip(1).any(|index| index.unique);
        let locks_keys = has_references || has_unique_index || on_conflict.is_some() || rows.len() > 1;
        let locking_reads = i32::from(locks_keys) + i32::from(has_references);
        Some(Insertion { format: format.clone(), row_count: rows.len(), keys, serials, locking_reads })
    }

    pub fn row_count(&self) -> usize {
        self.row_count
    }

    /// See [`TableFormat::slices`].
    pub fn slices(&self) -> Option<Slices> {
        self.format.slices()
    }

    /// The sequences of which each row takes a value.
    pub fn sequences(&self) -> impl Iterator<Item = Oid> {
        self.serials.iter().map(|serial| serial.sequence)
    }

    /// True if the write scope is a guess, because other sessions may have advanced the sequence of the key beyond it.
    pub fn has_serial_key(&self) -> bool {
        matches!(self.keys, Keys::Columns { serial: Some(_), .. })
    }

    /// An estimate of the requests with which the statement checks its unique and foreign keys.
    pub fn locking_reads(&self) -> i32 {
        self.locking_reads
    }

    /// `None` if the keys cannot be foreseen. `last_value` gives the session's `currval` of a sequence, and its increment.
    /// For a table without a key the result only locates its tail: see [`Insertion::row_ids`].
    pub fn write_scope(
        &self,
        eval: &EvalContext<'_>,
        last_value: impl FnOnce(Oid) -> Option<(i64, i64)>,
    ) -> Option<WriteScope> {
        let Keys::Columns { leading, serial } = &self.keys else {
            return Some(WriteScope { spans: vec![self.row_ids(Slices::TAIL..=Slices::TAIL)?], random: Vec::new() });
        };
        let window = match serial {
            Some(serial) => Some(last_value(serial.sequence).map(|(last, increment)| serial.window(last, increment))?),
            None => None,
        };
        let mut write_scope = WriteScope::default();
        for parts in leading {
            let mut values = Vec::with_capacity(parts.len());
            for part in parts {
                let value = part.eval(&[], eval).ok().filter(|value| !value.is_null())?;
                // The function only sets the version bits of two random numbers, so a UUID's own halves reproduce it.
                if let (true, Datum::Uuid(bytes)) = (is_random_uuid(part), &value) {
                    let bits = u128::from_be_bytes(*bytes);
                    write_scope.random.extend([(bits >> 64) as u64, bits as u64]);
                }
                values.push(value);
            }
            let span = match &window {
                Some(bounds) => self.span_between(&values, bounds)?,
                None => Span::point(self.format.primary().point(&values).ok()??),
            };
            if !write_scope.spans.contains(&span) {
                write_scope.spans.push(span);
            }
        }
        Some(write_scope)
    }

    /// The rows of the transactions that begin at these timestamps. `None` if the table has a key.
    pub fn row_ids(&self, began: RangeInclusive<Timestamp>) -> Option<Span> {
        let bounds = [row_id((*began.start()).into(), 0), row_id((*began.end()).into(), u64::MAX)];
        matches!(self.keys, Keys::RowIds).then(|| self.span_between(&[], &bounds))?
    }

    /// The keys that begin with `leading` and go on with a value between the two bounds, which are included.
    fn span_between(&self, leading: &[Datum], bounds: &[Datum; 2]) -> Option<Span> {
        let key = |bound: &Datum| -> Option<Key> {
            self.format.primary().split_keys(&[leading, std::slice::from_ref(bound)].concat()).ok()?.pop()
        };
        let (a, b) = (key(&bounds[0])?, key(&bounds[1])?);
        Some(if a <= b { Span::new(a, b.prefix_end()) } else { Span::new(b, a.prefix_end()) })
    }
}

impl Serial {
    fn of(row: &[Expr], position: usize) -> Option<Serial> {
        let is_integer = |ty: SqlType| [SqlType::INT2, SqlType::INT4, SqlType::INT8].contains(&ty);
        let (mut call, ty) = (&row[position], row[position].ty().base());
        if let Expr::Cast { arg, .. } = call {
            call = &**arg;
        }
        let Expr::Call { function, args, .. } = call else { return None };
        match &args[..] {
            [Expr::Const { value: Datum::Oid(oid), .. }] if StoredExpr::is_nextval(*function) && is_integer(ty) => {
                Some(Serial { position, sequence: Oid(*oid), ty })
            }
            _ => None,
        }
    }

    fn window(&self, last: i64, increment: i64) -> [Datum; 2] {
        [last, last.saturating_add(increment.saturating_mul(SERIAL_WINDOW))].map(|value| {
            if self.ty == SqlType::INT2 {
                Datum::Int2(value.clamp(i16::MIN.into(), i16::MAX.into()) as i16)
            } else if self.ty == SqlType::INT4 {
                Datum::Int4(value.clamp(i32::MIN.into(), i32::MAX.into()) as i32)
            } else {
                Datum::Int8(value)
            }
        })
    }
}

fn is_random_uuid(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function, .. } if RANDOM_UUID.contains(function))
}
