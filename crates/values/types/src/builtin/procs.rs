//! The rows of `pg_proc` (data/*functions.tsv).

use std::sync::LazyLock;

use crate::table::{Fields, Rows, read_with_extensions};
use crate::{Oid, SqlType};

/// The `pg_proc` OID of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FunctionId(pub u32);

/// One overload of a function, procedure, aggregate or window function.
#[derive(Clone, Debug)]
pub struct FunctionEntry {
    /// Its `pg_proc` OID.
    pub id: FunctionId,
    pub name: &'static str,
    pub kind: FunctionKind,
    /// `prosrc`: the internal function; `sqlOID` where PostgreSQL's body is SQL.
    pub source: &'static str,
    pub returns_set: bool,
    pub volatility: Volatility,
    /// NULL if any argument is NULL.
    pub strict: bool,
    pub leakproof: bool,
    pub parallel: char,
    /// The element type of the last argument, if that is VARIADIC. With `"any"`, the arguments are passed separately.
    pub variadic: Option<Oid>,
    pub result: Oid,
    /// Input arguments.
    pub args: Box<[Oid]>,
    /// All arguments, if there are OUT arguments; otherwise empty. Parallel to `arg_modes`.
    pub all_args: Box<[Oid]>,
    pub arg_modes: Box<[ArgMode]>,
    /// The names of all arguments; empty if they have none.
    pub arg_names: Box<[&'static str]>,
    /// The defaults of the last arguments, as `pg_get_expr` writes them.
    pub defaults: Box<[&'static str]>,
    /// The extension that the object belongs to. It is visible only where that is installed.
    pub extension: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    Function,
    Procedure,
    Aggregate,
    Window,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

impl Volatility {
    pub fn letter(self) -> char {
        match self {
            Volatility::Immutable => 'i',
            Volatility::Stable => 's',
            Volatility::Volatile => 'v',
        }
    }
}

impl FunctionKind {
    pub fn letter(self) -> char {
        match self {
            FunctionKind::Function => 'f',
            FunctionKind::Procedure => 'p',
            FunctionKind::Aggregate => 'a',
            FunctionKind::Window => 'w',
        }
    }
}

/// `proargmodes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgMode {
    In,
    Out,
    InOut,
    Variadic,
    Table,
}

impl ArgMode {
    pub fn letter(self) -> char {
        match self {
            ArgMode::In => 'i',
            ArgMode::Out => 'o',
            ArgMode::InOut => 'b',
            ArgMode::Variadic => 'v',
            ArgMode::Table => 't',
        }
    }
}

impl FunctionEntry {
    /// `(name, type)` of the OUT and TABLE columns of a function that returns a record; empty for others.
    pub fn out_columns(&self) -> impl Iterator<Item = (&'static str, SqlType)> + '_ {
        let columns = self.all_args.iter().zip(&self.arg_modes).enumerate();
        columns
            .filter(|(_, (_, mode))| matches!(mode, ArgMode::Out | ArgMode::InOut | ArgMode::Table))
            .map(|(at, (oid, _))| (self.arg_names.get(at).copied().unwrap_or(""), SqlType::from(*oid)))
    }

    /// The text and the type of the default of the input argument at position `at`.
    pub fn default_of(&self, at: usize) -> Option<(&'static str, SqlType)> {
        let first = self.args.len() - self.defaults.len();
        let written = *self.defaults.get(at.checked_sub(first)?)?;
        let literal = match written.strip_prefix('\'') {
            Some(quoted) => quoted.split('\'').next().unwrap_or(""),
            None => written,
        };
        Some((literal, SqlType::from(self.args[at])))
    }
}

struct Functions {
    /// By name, then OID. The variants follow.
    entries: Vec<FunctionEntry>,
    /// Position by OID; OIDs below 12000 are dense enough for a plain list. `u16::MAX` is none.
    by_id: Vec<u16>,
}

const ADDED: &str = include_str!("../../data/added_functions.tsv");

/// The functions whose results have changed since PostgreSQL 15, each with the source of its *variant* for version 18. Only the
/// binder chooses a variant, so a stored expression keeps its meaning in every session. Positions give the ids, so the list only grows
/// at its end. A source that ends with [`ZONE_VARIANT`] reads abbreviations in the session's time zone, so its variant is stable.
const VARIANTS: [(u32, &str); 25] = [
    (1172, "interval_part_18"),
    (1738, "numeric_power_18"),
    (1739, "numeric_power_18"),
    (2169, "numeric_power_18"),
    (6204, "extract_interval_18"),
    (3743, "ts_headline_18"),
    (3744, "ts_headline_18"),
    (3754, "ts_headline_18"),
    (3755, "ts_headline_18"),
    (4201, "ts_headline_json_18"),
    (4202, "ts_headline_json_18"),
    (4203, "ts_headline_json_18"),
    (4204, "ts_headline_json_18"),
    (4205, "ts_headline_json_18"),
    (4206, "ts_headline_json_18"),
    (4207, "ts_headline_json_18"),
    (4208, "ts_headline_json_18"),
    (1159, "timestamptz_zone_18"),
    (1284, "timestamptz_trunc_zone_18"),
    (2037, "timetz_zone_18"),
    (2069, "timestamp_zone_18"),
    (3463, "make_timestamptz_at_timezone_18"),
    (6222, "timestamptz_pl_interval_at_zone_18"),
    (6273, "timestamptz_mi_interval_at_zone_18"),
    (6274, "generate_series_timestamptz_at_zone_18"),
];
const FIRST_VARIANT: u32 = 9970;

/// The suffix of the sources of the variants that take the name of a time zone.
pub const ZONE_VARIANT: &str = "zone_18";

static FUNCTIONS: LazyLock<Functions> = LazyLock::new(|| {
    let mut entries = read_with_extensions(
        include_str!("../../data/functions.tsv"),
        include_str!("../../data/extension_functions.tsv"),
        read,
    );
    entries.extend(Rows::of(include_str!("../../data/own_functions.tsv")).map(|row| read(None, row)));
    entries.extend(Rows::of(ADDED).map(|row| read(None, row)));
    for mut row in Rows::of(include_str!("../../data/added_argument_names.tsv")) {
        let id = FunctionId(row.number());
        let entry = entries.iter_mut().find(|entry| entry.id == id).expect("PostgreSQL 15 has the function");
        entry.arg_names = row.text().split(' ').collect();
    }
    entries.sort_by_key(|entry| (entry.name, entry.id));
    for ((original, source), id) in VARIANTS.into_iter().zip((FIRST_VARIANT..).map(FunctionId)) {
        let original = entries.iter().find(|entry| entry.id.0 == original).expect("PostgreSQL 15 has the function");
        let volatility = if source.ends_with(ZONE_VARIANT) { Volatility::Stable } else { original.volatility };
        entries.push(FunctionEntry { id, source, volatility, ..original.clone() });
    }
    let most = entries.iter().map(|entry| entry.id.0).max().unwrap_or(0);
    let mut by_id = vec![u16::MAX; most as usize + 1];
    for (at, entry) in entries.iter().enumerate() {
        by_id[entry.id.0 as usize] = u16::try_from(at).expect("fewer than 65536 functions");
    }
    Functions { entries, by_id }
});

fn read(extension: Option<&'static str>, mut row: Fields) -> FunctionEntry {
    FunctionEntry {
        extension,
        id: FunctionId(row.number()),
        name: row.text(),
        kind: match row.letter() {
            'a' => FunctionKind::Aggregate,
            'w' => FunctionKind::Window,
            'p' => FunctionKind::Procedure,
            _ => FunctionKind::Function,
        },
        source: row.text(),
        returns_set: row.flag(),
        volatility: match row.letter() {
            'i' => Volatility::Immutable,
            's' => Volatility::Stable,
            _ => Volatility::Volatile,
        },
        strict: row.flag(),
        leakproof: row.flag(),
        parallel: row.letter(),
        variadic: Some(row.oid()).filter(|oid| *oid != Oid(0)),
        result: row.oid(),
        args: row.oids(),
        all_args: row.oids(),
        arg_modes: row.text().split_ascii_whitespace().map(arg_mode).collect(),
        arg_names: Some(row.text())
            .filter(|names| !names.is_empty())
            .into_iter()
            .flat_map(|names| names.split(' '))
            .collect(),
        defaults: {
            let _count = row.text();
            Some(row.text()).filter(|list| !list.is_empty()).into_iter().flat_map(|list| list.split(", ")).collect()
        },
    }
}

fn arg_mode(letter: &str) -> ArgMode {
    match letter {
        "o" => ArgMode::Out,
        "b" => ArgMode::InOut,
        "v" => ArgMode::Variadic,
        "t" => ArgMode::Table,
        _ => ArgMode::In,
    }
}

/// Every function, by name and then OID.
pub fn all() -> &'static [FunctionEntry] {
    &FUNCTIONS.entries[..FUNCTIONS.entries.len() - VARIANTS.len()]
}

/// The variants, which no name resolves to and no catalog lists.
pub fn variants() -> &'static [FunctionEntry] {
    &FUNCTIONS.entries[all().len()..]
}

/// The variant of a function for version 18, if it has one.
pub fn variant_of(original: FunctionId) -> Option<FunctionId> {
    VARIANTS.iter().zip(FIRST_VARIANT..).find(|(row, _)| row.0 == original.0).map(|(_, id)| FunctionId(id))
}

/// The inverse of [`variant_of`].
pub fn original_of(variant: FunctionId) -> Option<FunctionId> {
    VARIANTS.get(variant.0.checked_sub(FIRST_VARIANT)? as usize).map(|row| FunctionId(row.0))
}

/// All overloads of a name, of every kind.
pub fn by_name(name: &str) -> &'static [FunctionEntry] {
    let entries = all();
    let start = entries.partition_point(|entry| entry.name < name);
    let len = entries[start..].partition_point(|entry| entry.name == name);
    &entries[start..start + len]
}

#[inline]
pub fn by_id(id: FunctionId) -> Option<&'static FunctionEntry> {
    let at = *FUNCTIONS.by_id.get(id.0 as usize)?;
    FUNCTIONS.entries.get(usize::from(at))
}

/// Whether the function belongs to what PostgreSQL 16 to 18 added, or came with `halfvec`.
pub fn is_addition(id: FunctionId) -> bool {
    /// The SQL/JSON constructs, and overloads that stand for a new parameter.
    const OWN: std::ops::Range<u32> = 9940..9960;
    /// The functions of `halfvec` and of bit vectors.
    const OF_VECTOR: std::ops::Range<u32> = 9300..9360;
    static IDS: LazyLock<Vec<u32>> = LazyLock::new(|| Rows::of(ADDED).map(|mut row| row.number()).collect());
    OWN.contains(&id.0) || OF_VECTOR.contains(&id.0) || IDS.binary_search(&id.0).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_by_name_and_id() {
        let lower = by_name("lower");
        assert!(lower.iter().any(|entry| *entry.args == [Oid(25)] && entry.strict));
        assert!(by_name("nosuch").is_empty());
        for entry in all() {
            assert_eq!(by_id(entry.id).map(|found| found.name), Some(entry.name));
            assert!(entry.defaults.len() <= entry.args.len(), "{entry:?}");
            assert!(entry.all_args.is_empty() || entry.arg_modes.len() == entry.all_args.len(), "{entry:?}");
        }
        assert!(by_id(FunctionId(999_999)).is_none());
    }

    #[test]
    fn defaults_and_columns() {
        let make_interval = &by_name("make_interval")[0];
        assert_eq!(make_interval.default_of(0), Some(("0", SqlType::INT4)));
        assert_eq!(make_interval.default_of(6), Some(("0.0", SqlType::FLOAT8)));
        let jsonb_set = &by_name("jsonb_set")[0];
        assert_eq!((jsonb_set.default_of(2), jsonb_set.default_of(3)), (None, Some(("true", SqlType::BOOL))));
        let each = &by_name("jsonb_each")[0];
        assert_eq!(each.out_columns().collect::<Vec<_>>(), [("key", SqlType::TEXT), ("value", SqlType::JSONB)]);
    }
}
