//! # SQL types and values
//!
//! * [`Datum`] is one value, [`SqlType`] its type, [`Row`] a row. [`all`], [`by_name`] and [`by_oid`] find the built-in
//!   types, and [`Definitions`] adds those of the catalog.
//! * [`io`] has the text and binary forms of values. They depend on an [`EvalContext`].
//! * [`keys`], [`stored`] and [`rows`] encode values for tables and indexes.
//! * [`numeric`], [`datetime`], [`json`] and [`modules`] have the representation and the arithmetic of each type.
//! * [`procs`], [`operators`], [`casts`] and [`aggregates`] describe the other built-in objects. They are here because
//!   types such as `regproc` read and write their names, and [`regular`] is here because input of `jsonpath` checks patterns.
//!
//! The code of SQL's functions and the expressions are in the crate `functions`. docs/internals/types.md explains how to add
//! a function, an operator or a type.

mod assign;
mod binary;
pub mod buckets;
mod builtin;
pub mod cancel;
mod capabilities;
mod compare;
mod composite_layout;
mod context;
pub mod convert;
mod custom;
pub mod datetime;
mod datum;
mod definitions;
pub mod encoding;
pub mod enum_keys;
mod error;
mod float_text;
pub mod hash;
mod identifier;
pub mod io;
pub mod json;
mod key_format;
pub mod key_index;
pub mod keys;
mod legacy_crc;
pub mod letter_case;
mod locales;
mod lookup3;
pub mod modules;
pub mod numeric;
mod oid;
mod part_types;
mod quoted;
pub mod range_keys;
pub mod references;
pub mod regular;
mod remap;
#[cfg(test)]
mod round_trips;
pub mod rows;
pub mod simd;
pub mod size;
pub mod spatial_keys;
pub mod spilled;
mod sql_type;
pub mod stored;
mod stored_parts;
pub mod subscript;
pub mod table;
mod text_sink;
mod type_shape;
mod variant;
pub mod word;

pub use builtin::aggregates::AggregateKind;
pub use builtin::casts::CastMethod;
pub use builtin::procs::{FunctionId, Volatility};
pub use builtin::{aggregates, casts, extensions, operators, procs, text_search};
pub use capabilities::Capabilities;
pub use compare::{compare, compare_floats, compare_timetz, same_group, without_padding};
pub use composite_layout::CompositeLayout;
pub use context::{
    ByteaOutput, Environment, EvalContext, NO_CLOCK, NoEnvironment, PushedDown, Settings, WithDefinitions,
};
pub use custom::CustomValue;
pub use datetime::arithmetic::timestamptz_plus_interval;
pub use datetime::{
    DateFormat, DateOrder, DateStyle, IntervalStyle, TimeZone, UNIX_EPOCH_SECONDS, abbreviations, zone_names,
};
pub use datum::{ArrayValue, Datum, EnumValue, Interval, RecordValue, Row};
pub use definitions::{BuiltIn, Definitions};
pub use error::invalid_syntax;
pub use identifier::{KEYWORDS, NAME_BYTES_MAX, quote_identifier};
pub use json::Jsonb;
pub use key_format::{KeyFidelity, KeyFormat, KeyRule};
pub use keys::KeyForm;
pub use legacy_crc::legacy_crc32;
pub use locales::{Conventions, Locales};
pub use numeric::Numeric;
pub use oid::Oid;
pub use part_types::PartTypes;
pub use sql_type::{
    Collation, CollationRules, OBJECT_OID_MAX, OrderVersion, RANGE_TYPES, RangeEntry, RecordColumns, SqlType,
    TypeCategory, TypeEntry, TypeKind, UserTypeId, UserTypeKind, all, by_name, by_oid, format_type, format_type_under,
    numeric_precision_and_scale, parse_name, typmod_in, typmod_of_words, typmod_out, user_type,
};
pub use type_shape::{Attribute, DomainConstraints, EnumLabel, RowType, TypeShape, UserType};
