//! CREATE and ALTER DOMAIN.

use std::sync::Arc;

use catalog::{
    Catalog, CheckDescriptor, DomainDefinition, ObjectId, SearchPath, ServerVersion, StoredExpr, Table, TypeDefinition,
    TypeDescriptor,
};
use functions::Expr;
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    ColumnConstraintKind, CreateDomain, DomainChange, Name, ObjectName, SourceExpr, TableConstraintKind,
};
use types::{Oid, SqlType, TypeCategory, UserTypeKind};

use crate::editor::{kinds, nested};
use crate::relation::rewrite;
use crate::removal::cascade;
use crate::{Editor, names};

pub async fn create(editor: &mut Editor<'_>, create: &CreateDomain) -> SqlResult<()> {
    let base = editor.binder().bind_type(&create.ty)?;
    if base.category() == TypeCategory::Pseudo || base == SqlType::UNKNOWN {
        let message = format!("\"{}\" is not a valid base type for a domain", editor.lookup().type_name(base.oid));
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let mut domain = DomainDefinition::new(base);
    domain.collation = editor.binder().bind_collation(base, create.collation.as_deref())?;
    let name = create.name.name.as_str();
    let mut nullability = None;
    for constraint in &create.constraints {
        match &constraint.kind {
            _ if constraint.enforced.is_some() => return Err(no_enforceability()),
            ColumnConstraintKind::NotNull { no_inherit: true } => {
                let message = "not-null constraints for domains cannot be marked NO INHERIT";
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            ColumnConstraintKind::NotNull { .. } | ColumnConstraintKind::Null => {
                domain.not_null = matches!(constraint.kind, ColumnConstraintKind::NotNull { .. });
                if nullability.replace(domain.not_null) == Some(!domain.not_null) {
                    return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting NULL/NOT NULL constraints"));
                }
            }
            ColumnConstraintKind::Default(_) if domain.default.is_some() => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "multiple default expressions"));
            }
            ColumnConstraintKind::Default(default) => {
                domain.default = Some(StoredExpr::new(editor.binder().bind_default(default, name, base)?))
            }
            ColumnConstraintKind::Check { condition, .. } => {
                let check = new_check(editor, name, &domain, constraint.name.as_ref(), condition).await?;
                domain.checks.push(check);
            }
            ColumnConstraintKind::PrimaryKey { .. } => return Err(not_possible("primary key")),
            ColumnConstraintKind::Unique { .. } => return Err(not_possible("unique")),
            ColumnConstraintKind::References(_) => return Err(not_possible("foreign key")),
            ColumnConstraintKind::Identity { .. } | ColumnConstraintKind::Generated { .. } => {
                return Err(not_possible("GENERATED"));
            }
        }
    }
    if domain.default.is_none() {
        domain.default = editor.catalog.domain_chain(base.oid).find_map(|(_, base)| base.default.clone());
    }
    let ty = super::new_type(editor, &create.name, UserTypeKind::Domain, TypeDefinition::Domain(domain)).await?;
    editor.save(ty);
    Ok(())
}

fn not_possible(kind: &str) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, format!("{kind} constraints not possible for domains"))
}

pub fn named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Arc<TypeDescriptor>> {
    let oid = kinds::type_named(editor, name)?;
    let found = kinds::created_type(editor, oid).filter(|ty| ty.domain().is_some());
    found.ok_or_else(|| {
        SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{} is not a domain", editor.lookup().type_name(oid)))
    })
}

/// The tables that store values of a domain, at any depth. The statement itself reports an unknown name.
pub fn tables_with_values(catalog: &Catalog, path: &SearchPath, name: &ObjectName) -> Vec<Table> {
    let oid = catalog.resolve_type(path, name.schema.as_ref().map(|schema| schema.as_str()), name.name.as_str());
    let Some(ty) = oid.and_then(|oid| catalog.user_type(oid)).filter(|ty| ty.domain().is_some()) else {
        return Vec::new();
    };
    let uses = super::stored_uses(catalog, ObjectId::Type(ty.oid));
    let mut tables: Vec<Table> = uses.into_iter().map(|stored| stored.table).collect();
    tables.sort_by_key(|table| table.oid);
    tables.dedup_by_key(|table| table.oid);
    tables
}

pub async fn alter(editor: &mut Editor<'_>, name: &ObjectName, change: &DomainChange) -> SqlResult<()> {
    let ty = named(editor, name)?;
    let mut domain = ty.domain().expect("it was found as a domain").clone();
    let no_constraint = |name: &Name| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("constraint \"{name}\" of domain \"{}\" does not exist", ty.name),
        )
    };
    let implied = ty.implied_not_null().filter(|_| editor.path.version >= ServerVersion::V18).map(|(_, name)| name);
    match change {
        DomainChange::DropConstraint { name, .. } if implied.as_ref() == Some(&name.text) => domain.not_null = false,
        DomainChange::SetDefault(default) => {
            domain.default = Some(StoredExpr::new(editor.binder().bind_default(default, &ty.name, domain.base)?))
        }
        DomainChange::DropDefault => domain.default = None,
        DomainChange::DropNotNull => domain.not_null = false,
        DomainChange::SetNotNull => {
            enforce(editor, &ty, Rule::NotNull).await?;
            domain.not_null = true;
        }
        DomainChange::AddConstraint(constraint) if constraint.enforced.is_some() => return Err(no_enforceability()),
        DomainChange::AddConstraint(constraint) => {
            let TableConstraintKind::Check { condition, .. } = &constraint.kind else {
                return Err(not_possible("key"));
            };
            let check = new_check(editor, &ty.name, &domain, constraint.name.as_ref(), condition).await?;
            domain.checks.push(CheckDescriptor { validated: !constraint.not_valid, ..check.clone() });
            save(editor, &ty, domain);
            // The check also applies to the values that its own functions store during the validation.
            nested::publish(editor)?;
            let rule = if constraint.not_valid { Rule::NewValuesOnly } else { Rule::Check(&check) };
            return enforce(editor, &ty, rule).await;
        }
        DomainChange::ValidateConstraint(name) => {
            let check =
                domain.checks.iter_mut().find(|check| check.name == name.text).ok_or_else(|| no_constraint(name))?;
            enforce(editor, &ty, Rule::Check(check)).await?;
            check.validated = true;
        }
        DomainChange::DropConstraint { name, if_exists, behavior } => {
            return match domain.checks.iter().find(|check| check.name == name.text) {
                Some(check) => cascade::drop_all(
                    editor,
                    &[ObjectId::DomainConstraint { domain: ty.oid, constraint: check.oid }],
                    *behavior,
                ),
                None => editor.notices().skip_or_fail(*if_exists, no_constraint(name)),
            };
        }
    }
    save(editor, &ty, domain);
    Ok(())
}

pub fn rename_constraint(editor: &mut Editor<'_>, ty: &TypeDescriptor, oid: Oid, to: &str) -> SqlResult<()> {
    let mut domain = ty.domain().expect("only a domain has constraints").clone();
    check_name_free(&ty.name, &domain, to)?;
    domain.checks.iter_mut().filter(|check| check.oid == oid).for_each(|check| check.name = to.to_owned());
    save(editor, ty, domain);
    Ok(())
}

fn save(editor: &mut Editor<'_>, ty: &TypeDescriptor, domain: DomainDefinition) {
    editor.save(TypeDescriptor { kind: TypeDefinition::Domain(domain), ..ty.clone() });
}

async fn new_check(
    editor: &Editor<'_>,
    domain_name: &str,
    domain: &DomainDefinition,
    name: Option<&Name>,
    condition: &SourceExpr,
) -> SqlResult<CheckDescriptor> {
    let name = match name {
        Some(name) => check_name_free(domain_name, domain, name.as_str()).map(|()| name.text.clone())?,
        None => names::choose(domain_name, None, "check", |name| check_name_free(domain_name, domain, name).is_err()),
    };
    let condition =
        StoredExpr::of_value(editor.binder().bind_expr(&condition.expr, Definition::DomainCheck(domain.base))?);
    Ok(CheckDescriptor { columns: Vec::new(), ..CheckDescriptor::new(editor.cx.new_oid().await?, &name, condition) })
}

fn check_name_free(domain_name: &str, domain: &DomainDefinition, name: &str) -> SqlResult<()> {
    if domain.checks.iter().any(|check| check.name == name) {
        let message = format!("constraint \"{name}\" for domain \"{domain_name}\" already exists");
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    Ok(())
}

/// What the stored values of a domain must satisfy.
#[derive(Clone, Copy)]
enum Rule<'a> {
    NotNull,
    Check(&'a CheckDescriptor),
    /// A NOT VALID constraint.
    NewValuesOnly,
}

/// Checks the stored values against a new constraint, and aborts writers whose snapshot does not show it.
async fn enforce(editor: &mut Editor<'_>, ty: &TypeDescriptor, rule: Rule<'_>) -> SqlResult<()> {
    editor.lock_with_dependents(ObjectId::Type(ty.oid));
    for stored in super::stored_uses(&editor.catalog, ObjectId::Type(ty.oid)) {
        let table = &stored.table;
        rewrite::abort_stale_writers(editor, table.oid);
        let (index, column) =
            table.row_columns().enumerate().find(|(_, it)| it.id == stored.column).expect("the column is visible");
        let (violation, state, what) = match rule {
            Rule::NewValuesOnly => continue,
            _ if stored.is_nested => return Err(stored.prevents(&format!("type \"{}\"", ty.name))),
            Rule::NotNull => {
                (rewrite::is_null(Expr::Column { index, ty: column.ty }), sqlstate::NOT_NULL_VIOLATION, "null values")
            }
            Rule::Check(check) => {
                let violation = Expr::Not(Box::new(check.condition.over(|_| Some(index))?));
                (violation, sqlstate::CHECK_VIOLATION, "values that violate the new constraint")
            }
        };
        rewrite::keep_rows(editor, table);
        // The domain's owner controls the functions in the check, and must not gain the caller's privileges by them.
        let _as_owner = editor.cx.queries.restrict_to(ty.owner);
        if rewrite::any_row(editor, table, violation).await? {
            let message = format!("column \"{}\" of table \"{}\" contains {what}", column.name, table.name);
            return Err(SqlError::new(state, message)
                .on_table(editor.catalog.schema_name(table.schema), &table.name)
                .on_column(&column.name));
        }
    }
    Ok(())
}

fn no_enforceability() -> SqlError {
    SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "specifying constraint enforceability not supported for domains")
}
