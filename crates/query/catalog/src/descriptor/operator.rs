//! User-defined operators and casts.

use types::Oid;
use types::casts::CastContext;

#[derive(Clone, Debug, PartialEq)]
pub struct OperatorDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// `None` for a prefix operator.
    pub left: Option<Oid>,
    pub right: Oid,
    pub result: Oid,
    /// A user routine or a built-in function.
    pub function: Oid,
    pub commutator: Option<Oid>,
    pub negator: Option<Oid>,
    /// The RESTRICT and JOIN estimators.
    pub restrict: Option<Oid>,
    pub join: Option<Oid>,
    pub hashes: bool,
    pub merges: bool,
    /// The commutator and the negator, while they do not exist.
    pub shells: Vec<ShellOperator>,
}

/// An operator that has been named but not created. `pg_operator` lists it, so that a dump keeps the name.
#[derive(Clone, Debug, PartialEq)]
pub struct ShellOperator {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub left: Option<Oid>,
    pub right: Oid,
}

impl ShellOperator {
    pub fn stands_for(&self, operator: &OperatorDescriptor) -> bool {
        (self.schema, &self.name, self.left, self.right)
            == (operator.schema, &operator.name, operator.left, operator.right)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct CastDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub from: Oid,
    pub to: Oid,
    pub context: CastContext,
    pub conversion: CastConversion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CastConversion {
    /// `WITH FUNCTION`: a user routine or a built-in function.
    Function(Oid),
    /// `WITH INOUT`.
    InOut,
    /// `WITHOUT FUNCTION`.
    Binary,
}

impl CastDescriptor {
    /// The name under which the cast between two types is found.
    pub fn key(from: Oid, to: Oid) -> String {
        format!("{} {}", from.stored(), to.stored())
    }
}
