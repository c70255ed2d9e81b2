//! Syntax trees: PostgreSQL's grammar as types.
//!
//! They record what was written, not what it means: names are not resolved (identifiers are folded to lower case
//! unless quoted), types are names, and syntax that PostgreSQL defines as a function call (`EXTRACT`, `AT TIME
//! ZONE`, `OVERLAY`, …) already is one. Everything an error may point at carries `at`, a byte offset into the
//! statement's source.

mod alter_table;
mod ddl;
mod dml;
mod expression;
mod index;
mod job;
mod object;
mod partition;
mod publication;
mod query;
mod role;
mod routine;
mod subscription;
mod table;
mod trigger;
mod user_type;
mod utility;

pub use alter_table::*;
pub use ddl::*;
pub use dml::*;
pub use expression::*;
pub use index::*;
pub use job::*;
pub use object::*;
pub use partition::*;
pub use publication::*;
pub use query::*;
pub use role::*;
pub use routine::*;
pub use subscription::*;
pub use table::*;
pub use trigger::*;
pub use user_type::*;
pub use utility::*;

/// A byte offset into the source text.
pub type At = u32;

#[derive(Clone, Debug)]
pub enum Statement {
    Query(Box<Query>),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
    Explain(Box<Explain>),
    Ddl(Box<Ddl>),
    Utility(Box<Utility>),
    /// A PostgreSQL statement that is recognised but not supported. Running it fails with 0A000.
    NotSupported {
        what: String,
    },
}

impl Statement {
    /// `AS OF SYSTEM TIME …`
    pub fn system_time(&self) -> Option<&SourceExpr> {
        match self {
            Statement::Query(query) => query.body.system_time(),
            _ => None,
        }
    }
}

/// An identifier as it is compared: folded to lower case unless it was quoted.
#[derive(Clone, Debug)]
pub struct Name {
    pub text: String,
    pub at: At,
}

impl Name {
    pub fn new(text: impl Into<String>, at: At) -> Name {
        Name { text: text.into(), at }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl PartialEq for Name {
    /// Names are compared by their text, not their position.
    fn eq(&self, other: &Name) -> bool {
        self.text == other.text
    }
}

impl PartialEq<str> for Name {
    fn eq(&self, other: &str) -> bool {
        self.text == other
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

/// `[[database.]schema.]name` of a relation, index or sequence.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectName {
    pub database: Option<Name>,
    pub schema: Option<Name>,
    pub name: Name,
}

impl ObjectName {
    pub fn unqualified(name: Name) -> ObjectName {
        ObjectName { database: None, schema: None, name }
    }

    /// Where the name begins.
    pub fn at(&self) -> At {
        self.database.as_ref().or(self.schema.as_ref()).unwrap_or(&self.name).at
    }
}

impl std::fmt::Display for ObjectName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for qualifier in [&self.database, &self.schema].into_iter().flatten() {
            write!(f, "{qualifier}.")?;
        }
        self.name.fmt(f)
    }
}

/// A type as written: `numeric(10, 2)`, `text[]`, `pg_catalog.int4`, `interval day to second(3)`.
#[derive(Clone, Debug)]
pub struct TypeName {
    /// SQL's spellings are already PostgreSQL's names in `pg_catalog` (`integer` → `pg_catalog.int4`).
    pub names: Vec<Name>,
    /// Modifiers as written; for `interval` the field mask and precision, as PostgreSQL has them.
    pub modifiers: Vec<Expr>,
    pub dimensions: u32,
    pub setof: bool,
    /// `table.column%TYPE`.
    pub of_column: bool,
    pub at: At,
}

impl TypeName {
    pub fn named(at: At, names: Vec<Name>) -> TypeName {
        TypeName { names, modifiers: Vec::new(), dimensions: 0, setof: false, of_column: false, at }
    }

    /// The type `pg_catalog.name`.
    pub fn builtin(name: &str, at: At) -> TypeName {
        TypeName::named(at, vec![Name::new("pg_catalog", at), Name::new(name, at)])
    }
}

/// An operator, perhaps qualified: `OPERATOR(pg_catalog.~)`.
#[derive(Clone, Debug, PartialEq)]
pub struct OperatorName {
    pub schema: Option<Name>,
    pub symbol: String,
}

impl OperatorName {
    pub fn plain(symbol: impl Into<String>) -> OperatorName {
        OperatorName { schema: None, symbol: symbol.into() }
    }
}

/// An expression together with its source text.
#[derive(Clone, Debug)]
pub struct SourceExpr {
    pub expr: Expr,
    pub text: String,
}

/// A query together with its source text.
#[derive(Clone, Debug)]
pub struct SourceQuery {
    pub query: Query,
    pub text: String,
}

/// `name [= value]` in `WITH (…)` and in option lists.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    pub namespace: Option<Name>,
    pub name: Name,
    pub value: Option<SettingValue>,
}

impl Setting {
    /// The value of a Boolean option. An option without a value is on.
    pub fn is_on(&self) -> bool {
        match &self.value {
            None => true,
            Some(value) => !matches!(value.to_text().to_ascii_lowercase().as_str(), "false" | "off" | "0" | "no"),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    /// A word: `true`, `on`, `off`, a name.
    Word(String),
    Text(String),
    /// As written, sign included.
    Number(String),
    List(Vec<SettingValue>),
}

impl SettingValue {
    pub fn to_text(&self) -> String {
        match self {
            SettingValue::Word(text) | SettingValue::Text(text) | SettingValue::Number(text) => text.clone(),
            SettingValue::List(list) => list.iter().map(SettingValue::to_text).collect::<Vec<_>>().join(", "),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DropBehavior {
    #[default]
    Restrict,
    Cascade,
}
