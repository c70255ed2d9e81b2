//! Types, identified by PostgreSQL's OIDs.
//!
//! The built-in types are a table of [`TypeEntry`], the rows of `pg_type` in a new PostgreSQL 15 database. [`parse_name`]
//! reads the SQL name of one (`numeric(10,2)`, `timestamp with time zone[]`), and [`format_type`] writes it. The OID of a
//! user-defined type encodes its kind ([`user_type`]); all else about it comes from [`Definitions`](crate::Definitions).

mod category;
mod collation;
mod collation_ascii;
mod collation_libc;
mod collation_rules;
mod format;
pub(crate) mod modifier;
mod range;
mod record;
pub(crate) mod spatial;
mod table;
mod user;

pub use category::TypeCategory;
pub use collation::Collation;
pub use collation_rules::{CollationRules, OrderVersion};
pub use format::{format_type, format_type_under, parse_name};
pub use modifier::{numeric_precision_and_scale, typmod_in, typmod_of_words, typmod_out};
pub use range::{RANGE_TYPES, RangeEntry};
pub use record::RecordColumns;
pub use table::{TypeEntry, TypeKind, all, by_name, by_oid};
pub use user::{OBJECT_OID_MAX, UserTypeId, UserTypeKind, user_type};

use crate::Oid;

/// A type with its modifier and its collation: PostgreSQL's `(atttypid, atttypmod, attcollation)`. `typmod` is -1 if
/// there is no modifier, and is otherwise encoded as in PostgreSQL: n + 4 for varchar, ((p << 16) | s) + 4 for numeric.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SqlType {
    pub oid: Oid,
    pub typmod: i32,
    pub collation: Collation,
}

impl std::fmt::Debug for SqlType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "type{}", self.oid)?;
        // The modifier of a record has no meaning in another process.
        if let Some(columns) = self.element().unwrap_or(*self).record_columns() {
            write!(f, "{columns:?}")?;
        } else if self.typmod >= 0 {
            write!(f, "({})", self.typmod)?;
        }
        if self.collation == Collation::DEFAULT { Ok(()) } else { write!(f, " collate {}", self.collation.id()) }
    }
}

macro_rules! types {
    ($($name:ident = $oid:literal),* $(,)?) => {
        $(pub const $name: SqlType = SqlType::of(Oid($oid));)*
    };
}

impl SqlType {
    types! {
        BOOL = 16, BYTEA = 17, CHAR = 18, NAME = 19, INT8 = 20, INT2 = 21, INT2VECTOR = 22, INT4 = 23,
        REGPROC = 24, TEXT = 25, OID = 26, OIDVECTOR = 30, JSON = 114, FLOAT4 = 700, FLOAT8 = 701,
        UNKNOWN = 705, BPCHAR = 1042, VARCHAR = 1043, DATE = 1082, TIME = 1083, TIMESTAMP = 1114,
        TIMESTAMPTZ = 1184, INTERVAL = 1186, TIMETZ = 1266, NUMERIC = 1700, REGPROCEDURE = 2202,
        REGOPER = 2203, REGOPERATOR = 2204, REGCLASS = 2205, REGTYPE = 2206, RECORD = 2249,
        UUID = 2950, JSONB = 3802, REGNAMESPACE = 4089, REGROLE = 4096, VOID = 2278,
        ANYARRAY = 2277, ANYELEMENT = 2283, ANY = 2276, ACLITEM = 1033,
        BOOL_ARRAY = 1000, BYTEA_ARRAY = 1001, CHAR_ARRAY = 1002, NAME_ARRAY = 1003, INT2_ARRAY = 1005,
        INT4_ARRAY = 1007, TEXT_ARRAY = 1009, INT8_ARRAY = 1016, OID_ARRAY = 1028, FLOAT4_ARRAY = 1021,
        FLOAT8_ARRAY = 1022, VARCHAR_ARRAY = 1015, BPCHAR_ARRAY = 1014, NUMERIC_ARRAY = 1231,
        REGTYPE_ARRAY = 2211, ACLITEM_ARRAY = 1034, TIMESTAMP_ARRAY = 1115, DATE_ARRAY = 1182,
        TIMESTAMPTZ_ARRAY = 1185, UUID_ARRAY = 2951, RECORD_ARRAY = 2287,
        TIME_ARRAY = 1183, INTERVAL_ARRAY = 1187, TIMETZ_ARRAY = 1270, JSON_ARRAY = 199, JSONB_ARRAY = 3807,
        CSTRING = 2275, INTERNAL = 2281, ANYNONARRAY = 2776, ANYENUM = 3500, ANYRANGE = 3831,
        ANYMULTIRANGE = 4537, ANYCOMPATIBLE = 5077, ANYCOMPATIBLEARRAY = 5078,
        ANYCOMPATIBLENONARRAY = 5079, ANYCOMPATIBLERANGE = 5080, ANYCOMPATIBLEMULTIRANGE = 4538,
        REGCONFIG = 3734, REGDICTIONARY = 3769, REGCOLLATION = 4191, XID = 28, XID8 = 5069, CID = 29, TID = 27,
        XML = 142, MONEY = 790, INET = 869, CIDR = 650, MACADDR = 829, MACADDR8 = 774, BIT = 1560, VARBIT = 1562,
        PG_LSN = 3220, TSVECTOR = 3614, TSQUERY = 3615, JSONPATH = 4072,
        PG_SNAPSHOT = 5038, TXID_SNAPSHOT = 2970,
        POINT = 600, LSEG = 601, PATH = 602, BOX = 603, POLYGON = 604, LINE = 628, CIRCLE = 718,
        CITEXT = 390_000_000, HSTORE = 390_000_002, VECTOR = 390_000_004, LTREE = 390_000_006, LQUERY = 390_000_008,
        LTXTQUERY = 390_000_010, CUBE = 390_000_012, QUERY_INT = 390_000_014, HALFVEC = 390_000_016,
        GEOMETRY = 390_000_018, GEOGRAPHY = 390_000_020, BOX2D = 390_000_022, BOX3D = 390_000_024,
        SPHEROID = 390_000_026,
    }

    #[inline]
    const fn of(oid: Oid) -> SqlType {
        SqlType { oid, typmod: -1, collation: Collation::DEFAULT }
    }

    #[inline]
    pub const fn with_typmod(self, typmod: i32) -> SqlType {
        SqlType { typmod, ..self }
    }

    /// `None` for a user-defined type.
    #[inline]
    pub fn entry(self) -> Option<&'static TypeEntry> {
        by_oid(self.oid)
    }

    /// The same type without its modifier and its collation.
    #[inline]
    pub const fn base(self) -> SqlType {
        SqlType::of(self.oid)
    }

    /// The array type of this one, with the same modifier and collation.
    pub fn array(self) -> Option<SqlType> {
        let oid = match self.user_id() {
            Some(id) => (!id.is_array).then(|| UserTypeId { is_array: true, ..id }.oid())?,
            None => self.entry()?.array,
        };
        (oid != Oid(0)).then_some(SqlType { oid, ..self })
    }

    /// The element type of an array, int2vector or oidvector, with the same modifier and collation.
    #[inline]
    pub fn element(self) -> Option<SqlType> {
        let oid = match self.user_id() {
            Some(id) => id.is_array.then(|| UserTypeId { is_array: false, ..id }.oid())?,
            None => self.entry().filter(|entry| entry.is_array())?.element,
        };
        Some(SqlType { oid, ..self })
    }

    /// The element type, if an array of values of this type has one more dimension. An int2vector or oidvector has
    /// an array type of its own, of which it is a single element.
    pub fn nested_element(self) -> Option<SqlType> {
        self.element().filter(|_| !self.entry().is_some_and(|entry| entry.is_vector()))
    }

    #[inline]
    pub fn category(self) -> TypeCategory {
        match self.user_id() {
            Some(id) => id.category(),
            None => self.entry().map_or(TypeCategory::User, |entry| entry.category),
        }
    }

    /// One of the object identifier types, such as regclass, whose text form is a name.
    pub fn is_reg(self) -> bool {
        use SqlType as T;
        matches!(
            self.base(),
            T::REGPROC
                | T::REGPROCEDURE
                | T::REGOPER
                | T::REGOPERATOR
                | T::REGCLASS
                | T::REGTYPE
                | T::REGNAMESPACE
                | T::REGROLE
                | T::REGCONFIG
                | T::REGDICTIONARY
                | T::REGCOLLATION
        )
    }

    /// Whether it is a geometric type or an array of one. Their `=` and `<` are inexact, and define no order.
    pub fn is_geometric(self) -> bool {
        use SqlType as T;
        let scalar = self.element().unwrap_or(self).base();
        matches!(scalar, T::POINT | T::LSEG | T::PATH | T::BOX | T::POLYGON | T::LINE | T::CIRCLE)
    }

    /// Whether it is `geometry` or `geography`.
    pub fn is_postgis_shape(self) -> bool {
        matches!(self.base(), SqlType::GEOMETRY | SqlType::GEOGRAPHY)
    }

    /// Whether the type is in the string category: `text`, `varchar`, `bpchar`, `name`, `citext`.
    pub fn is_string(self) -> bool {
        self.category() == TypeCategory::String
    }
}

impl From<Oid> for SqlType {
    fn from(oid: Oid) -> SqlType {
        SqlType::of(oid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_and_written() {
        for (written, formatted) in [
            ("int", "integer"),
            ("INT8", "bigint"),
            ("float(24)", "real"),
            ("float", "double precision"),
            ("decimal(10, 2)", "numeric(10,2)"),
            ("numeric(5)", "numeric(5,0)"),
            ("numeric(3,-2)", "numeric(3,-2)"),
            ("char", "character(1)"),
            ("\"char\"", "\"char\""),
            ("bpchar", "bpchar"),
            ("character varying(20)", "character varying(20)"),
            ("varchar", "character varying"),
            ("timestamp(3) with time zone", "timestamp(3) with time zone"),
            ("timestamptz", "timestamp with time zone"),
            ("time", "time without time zone"),
            ("interval day to second(2)", "interval day to second(2)"),
            ("interval(3)", "interval(3)"),
            ("interval month", "interval month"),
            ("text[]", "text[]"),
            ("integer array[4]", "integer[]"),
            ("numeric(4,1)[][]", "numeric(4,1)[]"),
            ("pg_catalog.int4", "integer"),
            ("bit varying(5)", "bit varying(5)"),
            ("uuid", "uuid"),
        ] {
            let ty = parse_name(written).unwrap_or_else(|error| panic!("{written}: {error}"));
            assert_eq!(format_type(ty.oid, Some(ty.typmod)), formatted, "{written}");
        }
        assert_eq!(parse_name("nosuch").unwrap_err().0.state.as_str(), "42704");
        assert_eq!(parse_name("varchar(0)").unwrap_err().0.message, "length for type varchar must be at least 1");
        assert_eq!(format_type(Oid(99_999), None), "???");
    }

    #[test]
    fn arrays_and_elements() {
        assert_eq!(SqlType::INT4.array(), Some(SqlType::INT4_ARRAY));
        assert_eq!(SqlType::TEXT_ARRAY.element(), Some(SqlType::TEXT));
        assert_eq!(SqlType::OIDVECTOR.element(), Some(SqlType::OID));
        assert_eq!(SqlType::NAME.element(), None, "a name has elements of type char but is no array");
        assert_eq!(SqlType::TIMESTAMPTZ.category(), TypeCategory::DateTime);
        assert!(SqlType::TIMESTAMPTZ.entry().unwrap().preferred);
    }
}
