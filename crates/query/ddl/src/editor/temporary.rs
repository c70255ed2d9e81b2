//! Protects the temporary objects of other sessions, which the dependency graph does not show and no statement can alter.

use catalog::{
    Catalog, Deparser, Descriptor, DescriptorId, DescriptorKind, DomainDefinition, ObjectId, Referent, StoredExpr,
    Table, TableDescriptor,
};
use catalog_store::temporary::{Dependent, dependents};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::DropBehavior;

use super::changes::Changes;

/// What a change of a type requires of the tables that use it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Impact {
    /// Stored values must be converted, checked or dropped.
    Values,
    /// A row type has other fields, so expressions and index keys must be adjusted.
    Expressions,
}

/// Fails if a permanent object depends on a temporary one, which other sessions could not resolve.
pub fn check_references(changes: Changes<'_>) -> SqlResult<()> {
    if changes.after.temporary_schema().is_none() {
        return Ok(());
    }
    let mut edges = changes.unwritten.iter().filter_map(|id| changes.descriptor(*id)).flat_map(|it| it.dependencies());
    let is_temporary = |id| changes.descriptor(id).is_some_and(|it| changes.after.is_temporary(&it));
    let Some(edge) = edges.find(|edge| is_temporary(edge.referenced.descriptor())) else { return Ok(()) };
    let [dependent, referenced] =
        [edge.dependent, edge.referenced].map(|object| Deparser::new(changes.after, changes.path).describe(object));
    Err(SqlError::new(
        sqlstate::FEATURE_NOT_SUPPORTED,
        format!("permanent {dependent} cannot depend on temporary {referenced}"),
    ))
}

/// Fails if the statement's changes would break a temporary object of another session. The changed descriptors must be locked.
pub async fn check_other_sessions(changes: Changes<'_>) -> SqlResult<()> {
    let changed: Vec<_> =
        changes.replaced().filter_map(|old| Some((old.id(), impact_on_users(changes, &old)?))).collect();
    if changed.is_empty() && changes.effects.dropped.is_empty() {
        return Ok(());
    }
    let cx = changes.cx;
    for Dependent { node, session, descriptor } in dependents(cx.used.cache().client()).await? {
        if (node, session) != (cx.node, cx.session)
            && let Some(error) = refusal(changes, &descriptor, &changed)
            && cx.cluster.is_session_open(node, session).await?
        {
            return Err(error.with_hint(format!("Drop it in the session with PID {session}, or end that session.")));
        }
    }
    Ok(())
}

fn refusal(changes: Changes<'_>, dependent: &Descriptor, changed: &[(DescriptorId, Impact)]) -> Option<SqlError> {
    let describe = |object| Deparser::new(changes.before, changes.path).describe(object);
    let name = dependent.names().into_iter().next()?.name;
    let detail = format!("Temporary object \"{name}\" of another session depends on it.");
    let edges = dependent.dependencies();
    if let Some(edge) =
        edges.iter().find(|edge| changes.effects.dropped.get(&edge.referenced) == Some(&DropBehavior::Restrict))
    {
        let message = format!("cannot drop {} because other objects depend on it", describe(edge.referenced));
        return Some(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(detail));
    }
    let Descriptor::Relation(table) = dependent else { return None };
    let stored = changes.before.types_stored_in(table);
    let computed: Vec<ObjectId> = expressions_of(table).flat_map(StoredExpr::objects).collect();
    let is_affected = |(id, impact): &&(DescriptorId, Impact)| {
        let has_other_fields = id.0 == DescriptorKind::Relation && changes.descriptor(*id).is_some();
        table.inherits.contains(&id.1)
            || stored.contains(id) && (*impact == Impact::Values || computes_with_user_types(table))
            || has_other_fields && computed.contains(&ObjectId::Relation(id.1))
            || edges.iter().any(|edge| edge.referenced.descriptor() == *id && is_retyped(changes, edge.referenced))
    };
    let &((kind, oid), _) = changed.iter().find(is_affected)?;
    let ty = describe(if kind == DescriptorKind::Type { ObjectId::Type(oid) } else { ObjectId::Relation(oid) });
    let message = format!("cannot alter or drop {ty} because a temporary relation of another session uses it");
    Some(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
}

fn is_retyped(changes: Changes<'_>, object: ObjectId) -> bool {
    let ObjectId::Column { table, column } = object else { return false };
    let type_in = |catalog: &Catalog| catalog.table(table)?.column(column).map(|column| column.ty);
    type_in(changes.before).zip(type_in(changes.after)).is_some_and(|(old, new)| old != new)
}

fn impact_on_users(changes: Changes<'_>, old: &Descriptor) -> Option<Impact> {
    match (old, changes.descriptor(old.id())) {
        (Descriptor::Type(_) | Descriptor::Relation(_), None) => Some(Impact::Values),
        (Descriptor::Type(old), Some(Descriptor::Type(new))) => {
            is_stricter(old.domain()?, new.domain()?).then_some(Impact::Values)
        }
        (Descriptor::Relation(old), Some(Descriptor::Relation(new))) => impact_of_fields(old, &new),
        _ => None,
    }
}

fn expressions_of(table: &TableDescriptor) -> impl Iterator<Item = &StoredExpr> {
    let of_columns = table.columns.iter().flat_map(|column| column.default.iter().chain(&column.generated));
    let of_indexes = table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
    let of_partitions = table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions);
    let of_checks = table.checks.iter().map(|check| &check.condition);
    let of_triggers = table.triggers.iter().filter_map(|trigger| trigger.condition.as_ref());
    let literals = table.query().into_iter().flat_map(|query| &query.references).filter_map(|it| match &it.target {
        Referent::Literal(constant) => Some(constant),
        _ => None,
    });
    of_columns.chain(of_indexes).chain(of_partitions).chain(of_checks).chain(of_triggers).chain(literals)
}

fn is_stricter(old: &DomainDefinition, new: &DomainDefinition) -> bool {
    let was_valid = |oid| old.checks.iter().any(|check| check.oid == oid && check.validated);
    new.not_null && !old.not_null || new.checks.iter().any(|check| check.validated && !was_valid(check.oid))
}

fn impact_of_fields(old: &TableDescriptor, new: &TableDescriptor) -> Option<Impact> {
    if new.visible_columns().any(|new| old.column(new.id).is_some_and(|old| old.declared_type() != new.declared_type()))
    {
        return Some(Impact::Values);
    }
    // An inheritance child must have the same columns and checks, by name.
    let is_renamed = old.columns.iter().zip(&new.columns).any(|(old, new)| old.name != new.name);
    if old.had_children && (is_renamed || old.checks != new.checks) {
        return Some(Impact::Expressions);
    }
    old.visible_columns().map(|it| it.id).ne(new.visible_columns().map(|it| it.id)).then_some(Impact::Expressions)
}

/// True if a column of a user-defined type has a default, or is read by an index, a constraint or another expression.
fn computes_with_user_types(table: &Table) -> bool {
    Descriptor::Relation(table.clone()).dependencies().iter().any(|edge| match edge.referenced {
        ObjectId::Column { table: oid, column } if oid == table.oid => {
            table.column(column).is_some_and(|column| ObjectId::of_type(column.ty.oid).is_some())
        }
        _ => false,
    })
}
