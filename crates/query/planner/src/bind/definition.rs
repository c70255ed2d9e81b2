//! Expressions in definitions: defaults, checks, generated columns, index keys, trigger conditions and partition bounds.

use catalog::{Catalog, ColumnDescriptor, SearchPath, StoredExpr, SystemColumn, TableDescriptor};
use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{Datum, Definitions, SqlType, Volatility};

use super::domain::has_domain;
use super::from::system_field;
use super::phase::{new_field, substitute};
use super::polymorphic::remove_unchecked_domain;
use super::scope::{Clause, Column, Relation, Scope};
use super::{Binder, Environment};

/// What an expression defines, and which columns it can refer to.
///
/// Column indexes refer to [`TableDescriptor::row_columns`].
#[derive(Clone, Copy)]
pub enum Definition<'t> {
    /// The default of a column, a domain or a routine's parameter.
    Default,
    Check(&'t TableDescriptor),
    /// VALUE is column 0, of this type.
    DomainCheck(SqlType),
    Generated(&'t TableDescriptor),
    IndexKey(&'t TableDescriptor),
    IndexPredicate(&'t TableDescriptor),
    /// The columns of OLD are followed by those of NEW.
    TriggerWhen(&'t TableDescriptor),
    /// `ALTER COLUMN … TYPE … USING`
    Transform(&'t TableDescriptor),
    PartitionKey(&'t TableDescriptor),
    PartitionBound,
}

impl Definition<'_> {
    fn clause(self) -> Clause {
        match self {
            Definition::Default => Clause::Default,
            Definition::Check(_) | Definition::DomainCheck(_) => Clause::Check,
            Definition::Generated(_) => Clause::Generated,
            Definition::IndexKey(_) => Clause::IndexKey,
            Definition::IndexPredicate(_) => Clause::IndexPredicate,
            Definition::TriggerWhen(_) => Clause::TriggerWhen,
            Definition::Transform(_) => Clause::Transform,
            Definition::PartitionKey(_) => Clause::PartitionKey,
            Definition::PartitionBound => Clause::PartitionBound,
        }
    }

    /// Whether its calls take the defaults that their functions have when it is evaluated. A key must remain the same for
    /// the rows that are stored under it.
    fn follows_defaults(self) -> bool {
        match self {
            Definition::Default
            | Definition::Check(_)
            | Definition::DomainCheck(_)
            | Definition::Generated(_)
            | Definition::TriggerWhen(_) => true,
            Definition::IndexKey(_)
            | Definition::IndexPredicate(_)
            | Definition::Transform(_)
            | Definition::PartitionKey(_)
            | Definition::PartitionBound => false,
        }
    }

    /// Whether it takes the casts to `json` that exist when it is evaluated. One that must be immutable keeps those that it has.
    fn follows_json_casts(self) -> bool {
        match self {
            Definition::Default
            | Definition::Check(_)
            | Definition::DomainCheck(_)
            | Definition::TriggerWhen(_)
            | Definition::Transform(_)
            | Definition::PartitionBound => true,
            Definition::Generated(_)
            | Definition::IndexKey(_)
            | Definition::IndexPredicate(_)
            | Definition::PartitionKey(_) => false,
        }
    }

    /// The keyword that errors name, if the expression is a condition.
    fn condition(self) -> Option<&'static str> {
        match self {
            Definition::Check(_) | Definition::DomainCheck(_) => Some("CHECK"),
            Definition::IndexPredicate(_) => Some("WHERE"),
            Definition::TriggerWhen(_) => Some("WHEN"),
            _ => None,
        }
    }
}

/// Binds the expression of a definition. A condition is converted to boolean. Any other result has its own type, which
/// is unknown for a bare literal; see [`coerce_definition`].
///
/// Literals become constants, and calls of SQL functions are not inlined. Before the result is evaluated, it needs
/// [`catalog::CatalogDefinitions::apply_json_casts`].
pub fn bind_definition(written: &ast::Expr, kind: Definition<'_>, environment: Environment<'_>) -> SqlResult<Expr> {
    let defers_json_casts = kind.follows_json_casts();
    let mut binder = Binder { is_definition: true, defers_json_casts, ..Binder::new(environment) };
    let scope = binder.definition_scope(kind);
    let (mut expr, _) = binder.run(|binder| {
        binder.in_level(scope, kind.clause(), |binder| {
            let expr = binder.expr(written)?;
            match kind.condition() {
                Some(keyword) => binder.condition(expr, keyword, written.at),
                None => Ok(expr),
            }
        })
    })?;
    expr.walk_mut(&mut crate::plan::failure::remove_neutral_cast);
    expr.walk_mut(&mut remove_unchecked_domain);
    if !kind.follows_defaults() {
        expr.freeze_defaults();
    }
    if let Definition::Check(table) | Definition::Generated(table) = kind {
        let (width, table_oid) = (table.row_columns().count(), StoredExpr::TABLE_OID_INDEX);
        substitute(&mut expr, &mut |index| {
            (index == width).then_some(Expr::Column { index: table_oid, ty: SqlType::OID })
        });
    }
    if !binder.params.is_empty() {
        let message = format!("there is no parameter ${}", binder.params.len());
        return Err(binder.error_at(written.start(), sqlstate::UNDEFINED_PARAMETER, message));
    }
    Ok(binder.resolved(expr))
}

/// Converts a result of [`bind_definition`] to a type, which may be a domain. Returns `None` if the context allows no
/// conversion.
pub fn coerce_definition(
    expr: Expr,
    to: SqlType,
    context: CastContext,
    environment: Environment<'_>,
) -> SqlResult<Option<Expr>> {
    let mut binder = Binder { is_definition: true, ..Binder::new(environment) };
    let converted = binder.run(|binder| binder.try_coerce(expr, to, context, 0)).map_err(|error| error.at(None))?;
    Ok(converted.ok().map(|expr| binder.resolved(expr)))
}

/// The value of a column that INSERT leaves out: its default, else the default of its domain, else NULL.
pub fn column_default(catalog: &Catalog, path: &SearchPath, column: &ColumnDescriptor) -> SqlResult<Expr> {
    Binder::new(Environment::new(catalog, path, ""))
        .run(|binder| binder.default_of(column).map(|it| binder.resolved(it)))
}

impl Binder<'_> {
    /// These are the first ids that the binder allocates, so they equal the positions of the columns.
    fn definition_scope(&self, kind: Definition<'_>) -> Scope {
        match kind {
            Definition::Default | Definition::PartitionBound => Scope::default(),
            Definition::DomainCheck(ty) => {
                let value =
                    Column::of_field(self.ids.allocate(), &new_field("value", self.definitions().erase_domain(ty)));
                let value = Column { domain: Some(ty).filter(|ty| has_domain(*ty)), ..value };
                Scope::of(Relation { anonymous: true, ..Relation::derived("", vec![value]) })
            }
            Definition::TriggerWhen(table) => {
                self.table_scope(table, Some("old")).joined(self.table_scope(table, Some("new")))
            }
            Definition::Check(table) | Definition::Generated(table) => {
                let mut scope = self.insert_scope(table, None);
                let table_oid = Column::of_field(self.ids.allocate(), &system_field(table, SystemColumn::TableOid));
                scope.relations[0].columns.push(Column { hidden: true, ..table_oid });
                scope
            }
            Definition::IndexKey(table)
            | Definition::IndexPredicate(table)
            | Definition::Transform(table)
            | Definition::PartitionKey(table) => self.insert_scope(table, None),
        }
    }

    /// See [`column_default`]. The result is checked against the column's domain.
    pub(super) fn default_of(&mut self, column: &ColumnDescriptor) -> SqlResult<Expr> {
        let of_domain = || {
            let mut chain = self.catalog().domain_chain(column.domain?);
            chain.find_map(|(_, domain)| domain.default.as_ref())
        };
        let mut value = match column.default.as_ref().or_else(of_domain) {
            Some(stored) if column.identity.is_some() => stored.to_identity_expr()?,
            Some(stored) => stored.to_expr()?,
            None => Expr::Const { value: Datum::Null, ty: column.ty.base() },
        };
        self.refresh(&mut value);
        let has_check = matches!(&value, Expr::CheckDomain { domain, .. } if Some(domain.oid) == column.domain);
        match column.domain {
            Some(domain) if !has_check => self.coerce(value, domain.into(), CastContext::Assignment, 0),
            _ => Ok(value),
        }
    }

    /// Prepares an expression from the catalog for use in this statement.
    pub(super) fn refresh(&mut self, stored: &mut Expr) {
        stored.refresh(&self.definitions());
        if !self.defers_json_casts {
            self.definitions().apply_json_casts(stored);
        }
        if !self.is_definition {
            stored.freeze_defaults();
            self.catalog().guard_builtin_calls(self.environment.path.database, stored);
        }
        stored.walk(&mut |node| {
            if let Expr::Routine { routine, .. } = node {
                self.findings.needs.routines.insert(routine.oid);
                self.findings.calls_volatile_routine |= routine.volatility == Volatility::Volatile;
            }
        });
        self.slots.adopt_lets(stored, &mut Vec::new());
    }
}
