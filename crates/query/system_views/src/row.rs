//! Builds rows from named columns, and holds the rows that never change.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use catalog::virtual_relations::VirtualRelation;
use catalog::{Map, ServerVersion};
use env::sync::RwLock;
use hashbrown::HashMap;
use types::modules::inet::Inet;
use types::{ArrayValue, Datum, Oid, Row, SqlType};

use crate::selection::{Allowed, Selection};

/// A Rust value that can fill a column of a system catalog.
pub trait ToDatum {
    fn to_datum(self) -> Datum;
}

macro_rules! to_datum {
    ($($ty:ty: |$value:ident| $datum:expr;)*) => {
        $(impl ToDatum for $ty {
            fn to_datum(self) -> Datum {
                let $value = self;
                $datum
            }
        })*
    };
}

to_datum! {
    Datum: |value| value;
    Oid: |value| Datum::Oid(value.0);
    bool: |value| Datum::Bool(value);
    i16: |value| Datum::Int2(value);
    i32: |value| Datum::Int4(value);
    i64: |value| Datum::Int8(value);
    u64: |value| Datum::Int8(value.cast_signed());
    f32: |value| Datum::Float4(value);
    &str: |value| Datum::text(value);
    String: |value| Datum::text(value);
    &String: |value| Datum::text(value.as_str());
    char: |value| Datum::text(if value == '\0' { String::new() } else { value.to_string() });
    Int2Vector: |value| vector(SqlType::INT2, value.0.into_iter().map(Datum::Int2).collect());
    OidVector: |value| vector(SqlType::OID, value.0.into_iter().map(|oid| Datum::Oid(oid.0)).collect());
    Vec<i16>: |value| array(SqlType::INT2, value.into_iter().map(Datum::Int2).collect());
    Vec<i64>: |value| array(SqlType::INT8, value.into_iter().map(Datum::Int8).collect());
    Vec<Oid>: |value| array(SqlType::OID, value.into_iter().map(|oid| Datum::Oid(oid.0)).collect());
    Vec<String>: |value| array(SqlType::TEXT, value.into_iter().map(Datum::text).collect());
    Vec<char>: |value| array(SqlType::CHAR, value.into_iter().map(|letter| Datum::text(letter.to_string())).collect());
}

impl<T: ToDatum> ToDatum for Option<T> {
    fn to_datum(self) -> Datum {
        self.map_or(Datum::Null, T::to_datum)
    }
}

/// `int2vector`: its lower bound is 0.
pub struct Int2Vector(pub Vec<i16>);
/// `oidvector`: its lower bound is 0.
pub struct OidVector(pub Vec<Oid>);

fn vector(element: SqlType, elements: Vec<Datum>) -> Datum {
    let dimensions = vec![(elements.len() as i32, 0)];
    Datum::Array(Arc::new(ArrayValue { element, dimensions, elements }))
}

pub fn array(element: SqlType, elements: Vec<Datum>) -> Datum {
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    Datum::Array(Arc::new(ArrayValue { element, dimensions, elements }))
}

/// The `inet` of a host. An IPv4 client of an IPv6 socket has its IPv4 address.
pub fn inet(host: IpAddr) -> Datum {
    let (address, width) = match host.to_canonical() {
        IpAddr::V4(address) => (u128::from(address.to_bits()), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    Datum::custom(Inet { address, width, prefix: width, is_cidr: false })
}

/// The position of a column in a relation's row. `None` if only a later layout has it.
pub(super) fn position_in_layout(relation: &VirtualRelation, name: &str) -> Option<usize> {
    let name = name.strip_prefix("r#").unwrap_or(name);
    let newest = &relation.layout_in(ServerVersion::V18).table;
    assert!(newest.column_named(name).is_some(), "{} has no column {name}", newest.name);
    relation.table.columns.iter().position(|column| column.name == name)
}

/// A row of a virtual relation: the named columns, NULL in all others. The first argument is the relation, or a [`Selection`]
/// of it. The expressions of the columns that a selection does not use are not evaluated, so they must not decide whether the
/// row exists. Columns that only a later layout has are skipped.
#[macro_export]
macro_rules! virtual_row {
    ($shape:expr; $($name:ident: $value:expr),* $(,)?) => {{
        static POSITIONS: $crate::row::Positions = [std::sync::OnceLock::new(), std::sync::OnceLock::new()];
        let mut builder = $crate::row::RowBuilder::new($shape, &POSITIONS, &[$(stringify!($name)),*]);
        $(if let Some(column) = builder.next_column() {
            *column = $crate::row::ToDatum::to_datum($value);
        })*
        builder.finish()
    }};
}

pub use virtual_row as row;

/// The columns that a row has, and those of them that need a value.
pub trait Shape {
    fn relation(&self) -> &VirtualRelation;

    fn needs(&self, position: usize) -> bool;
}

impl Shape for VirtualRelation {
    fn relation(&self) -> &VirtualRelation {
        self
    }

    fn needs(&self, _position: usize) -> bool {
        true
    }
}

impl Shape for Selection<'_> {
    fn relation(&self) -> &VirtualRelation {
        self.relation
    }

    fn needs(&self, position: usize) -> bool {
        self.uses(position)
    }
}

/// The relation of one use of [`row!`], and the positions of the columns that it names, for each layout.
#[doc(hidden)]
pub type Positions = [OnceLock<(Oid, Vec<Option<usize>>)>; 2];

#[doc(hidden)]
pub struct RowBuilder<'a, S> {
    shape: &'a S,
    positions: std::slice::Iter<'static, Option<usize>>,
    row: Row,
}

impl<'a, S: Shape> RowBuilder<'a, S> {
    pub fn new(shape: &'a S, known: &'static Positions, names: &[&str]) -> RowBuilder<'a, S> {
        let relation = shape.relation();
        let find = || (relation.table.oid, names.iter().map(|name| position_in_layout(relation, name)).collect());
        let (of, found) = known[relation.since as usize].get_or_init(find);
        assert!(*of == relation.table.oid, "each use of the macro builds rows of one relation");
        RowBuilder { shape, positions: found.iter(), row: vec![Datum::Null; relation.table.columns.len()] }
    }

    /// The next of the named columns, if it needs a value.
    pub fn next_column(&mut self) -> Option<&mut Datum> {
        let position = (*self.positions.next()?)?;
        self.shape.needs(position).then(|| &mut self.row[position])
    }

    pub fn finish(self) -> Row {
        self.row
    }
}

/// A value that rows are looked up by.
#[derive(PartialEq, Eq, Hash)]
enum Probe {
    Oid(u32),
    Text(Arc<str>),
}

/// The numbers of the rows that have each value in one column.
type Index = HashMap<Probe, Vec<u32>, foldhash::fast::FixedState>;

/// Rows that do not change while the node runs, hashed on demand by any column.
pub(super) struct Fixed {
    rows: Vec<Row>,
    by_column: RwLock<Map<usize, Arc<Index>>>,
}

impl Fixed {
    pub fn new(rows: Vec<Row>) -> Fixed {
        Fixed { rows, by_column: RwLock::default() }
    }

    /// At least the selected rows, in their stored order.
    pub fn rows(&self, selection: &Selection<'_>) -> Vec<Row> {
        let mut numbers: Vec<u32> = match selection.narrowest_filter().map(|filter| (filter.position, &filter.allowed))
        {
            Some((column, Allowed::Oids(oids))) => self.find(column, oids.iter().map(|oid| Probe::Oid(oid.0))),
            Some((column, Allowed::Texts(texts))) => self.find(column, texts.iter().cloned().map(Probe::Text)),
            _ => (0..self.rows.len() as u32).collect(),
        };
        numbers.sort_unstable();
        let copy =
            |(position, value): (usize, &Datum)| if selection.uses(position) { value.clone() } else { Datum::Null };
        numbers.into_iter().map(|at| self.rows[at as usize].iter().enumerate().map(copy).collect()).collect()
    }

    fn find(&self, column: usize, probes: impl Iterator<Item = Probe>) -> Vec<u32> {
        let index = self.index(column);
        probes.filter_map(|probe| index.get(&probe)).flatten().copied().collect()
    }

    fn index(&self, column: usize) -> Arc<Index> {
        if let Some(index) = self.by_column.read().get(&column) {
            return index.clone();
        }
        let mut index = Index::default();
        for (at, row) in self.rows.iter().enumerate() {
            let probe = match &row[column] {
                Datum::Oid(oid) => Probe::Oid(*oid),
                Datum::Text(text) => Probe::Text(text.clone()),
                _ => continue,
            };
            index.entry(probe).or_default().push(at as u32);
        }
        let index = Arc::new(index);
        self.by_column.write().insert(column, index.clone());
        index
    }
}
