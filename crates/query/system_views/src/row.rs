//! Builds rows from named columns, and finds rows by equality conditions.

use std::net::IpAddr;
use std::sync::Arc;

use catalog::Map;
use catalog::virtual_relations::VirtualRelation;
use env::sync::RwLock;
use hashbrown::HashMap;
use types::modules::inet::Inet;
use types::{ArrayValue, Datum, Oid, Row, SqlType};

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

/// The positions of these columns in a relation's row.
#[doc(hidden)]
pub fn positions(relation: &VirtualRelation, names: &[&str]) -> Vec<usize> {
    let table = &relation.table;
    let position = |name: &&str| {
        let name = name.strip_prefix("r#").unwrap_or(name);
        let position = table.columns.iter().position(|column| column.name == name);
        position.unwrap_or_else(|| panic!("{} has no column {name}", table.name))
    };
    names.iter().map(position).collect()
}

/// A row of a virtual relation: the named columns, NULL in all others.
#[macro_export]
macro_rules! virtual_row {
    ($relation:expr; $($name:ident: $value:expr),* $(,)?) => {{
        static POSITIONS: std::sync::OnceLock<(types::Oid, Vec<usize>)> = std::sync::OnceLock::new();
        let relation: &catalog::virtual_relations::VirtualRelation = $relation;
        let find = || $crate::row::positions(relation, &[$(stringify!($name)),*]);
        let (of, positions) = POSITIONS.get_or_init(|| (relation.table.oid, find()));
        assert!(*of == relation.table.oid, "each use of the macro builds rows of one relation");
        let values = [$($crate::row::ToDatum::to_datum($value)),*];
        $crate::row::fill(relation.table.columns.len(), positions, values)
    }};
}

pub use virtual_row as row;

#[doc(hidden)]
pub fn fill<const N: usize>(width: usize, positions: &[usize], values: [Datum; N]) -> Row {
    let mut row = vec![Datum::Null; width];
    for (position, value) in positions.iter().zip(values) {
        row[*position] = value;
    }
    row
}

/// A value that rows are looked up by.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Probe {
    Oid(u32),
    Int(i64),
    Bool(bool),
    Text(Arc<str>),
}

impl Probe {
    /// `None` for a type that is not used in lookups.
    pub fn of(datum: &Datum) -> Option<Probe> {
        Some(match datum {
            Datum::Oid(oid) => Probe::Oid(*oid),
            Datum::Int2(value) => Probe::Int(i64::from(*value)),
            Datum::Int4(value) => Probe::Int(i64::from(*value)),
            Datum::Int8(value) => Probe::Int(*value),
            Datum::Bool(value) => Probe::Bool(*value),
            Datum::Text(text) => Probe::Text(text.clone()),
            _ => return None,
        })
    }
}

/// Rows that do not change while the node runs, hashed on demand by any column.
pub(super) struct Fixed {
    rows: Vec<Row>,
    by_column: RwLock<Map<usize, Arc<HashMap<Probe, Vec<u32>, foldhash::fast::FixedState>>>>,
}

impl Fixed {
    pub fn new(rows: Vec<Row>) -> Fixed {
        Fixed { rows, by_column: RwLock::default() }
    }

    /// The rows that satisfy the first usable condition. The caller checks the others.
    pub fn rows(&self, selection: &[(usize, Datum)]) -> Vec<Row> {
        let Some((column, probe)) = selection.iter().find_map(|(column, datum)| Some((*column, Probe::of(datum)?)))
        else {
            return self.rows.clone();
        };
        let index = self.index(column);
        let found = index.get(&probe).map_or(&[][..], |found| &found[..]);
        found.iter().map(|at| self.rows[*at as usize].clone()).collect()
    }

    fn index(&self, column: usize) -> Arc<HashMap<Probe, Vec<u32>, foldhash::fast::FixedState>> {
        if let Some(index) = self.by_column.read().get(&column) {
            return index.clone();
        }
        let mut index: HashMap<Probe, Vec<u32>, foldhash::fast::FixedState> = HashMap::default();
        for (at, row) in self.rows.iter().enumerate() {
            if let Some(probe) = Probe::of(&row[column]) {
                index.entry(probe).or_default().push(at as u32);
            }
        }
        let index = Arc::new(index);
        self.by_column.write().insert(column, index.clone());
        index
    }
}

/// Equality conditions on the columns of a relation, by name.
pub struct Selection<'a> {
    pub relation: &'static VirtualRelation,
    pub pairs: &'a [(usize, Datum)],
}

impl Selection<'_> {
    fn get(&self, name: &str) -> Option<&Datum> {
        let wanted = |(position, _): &&(usize, Datum)| self.relation.table.columns[*position].name == name;
        self.pairs.iter().find(wanted).map(|(_, datum)| datum)
    }

    pub fn oid(&self, name: &str) -> Option<Oid> {
        match self.get(name)? {
            Datum::Oid(oid) => Some(Oid(*oid)),
            _ => None,
        }
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        match self.get(name)? {
            Datum::Text(text) => Some(text),
            _ => None,
        }
    }

    /// True if the row has these values. NULL equals nothing.
    pub fn holds(&self, row: &[Datum]) -> bool {
        self.pairs.iter().all(|(position, wanted)| match (Probe::of(&row[*position]), Probe::of(wanted)) {
            (Some(is), Some(wanted)) => is == wanted,
            // Values of other types are compared by the plan's filter.
            (None, Some(_)) => !row[*position].is_null(),
            (_, None) => !wanted.is_null(),
        })
    }
}
