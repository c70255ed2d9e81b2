//! Identifiers, and the qualified names of objects and operators.

/// A byte offset into the source text.
pub type At = u32;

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
