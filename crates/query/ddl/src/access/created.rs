//! Checks the definitions that a statement has saved, and gives new objects their first ACL.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{CastConversion, Descriptor, Privileges, RelationKind, Securable, Table, TypeDefinition};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Ddl;
use types::Oid;

use crate::Editor;

pub fn check_and_protect(editor: &mut Editor<'_>, statement: &Ddl) -> SqlResult<()> {
    let saved: Vec<Descriptor> =
        std::mem::take(&mut editor.pending.saved).into_iter().filter_map(|id| editor.descriptor(id)).collect();
    for descriptor in saved {
        let before = editor.cx.catalog.get(descriptor.kind(), descriptor.oid()).map(|(_, before)| before);
        if !editor.principal().is_superuser() {
            check_definition(editor, statement, before.as_ref(), &descriptor)?;
        }
        if before.is_none() && descriptor.protection().is_some() {
            set_first_acl(editor, descriptor);
        }
    }
    editor.pending.saved.clear();
    Ok(())
}

fn check_definition(
    editor: &Editor<'_>,
    statement: &Ddl,
    before: Option<&Descriptor>,
    after: &Descriptor,
) -> SqlResult<()> {
    // The session of a dropped role keeps the privileges of PUBLIC, but nothing may belong to that role.
    if before.is_none() && editor.catalog.role_by_oid(editor.cx.user).is_none() {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("role {} was concurrently dropped", editor.cx.user),
        ));
    }
    // OR REPLACE has found an object that exists.
    match (statement, before) {
        (Ddl::CreateView(_), Some(Descriptor::Relation(view))) => {
            editor.current_role().require_owner(view.owner, || format!("view {}", view.name))?
        }
        (Ddl::CreateRoutine(_) | Ddl::CreateAggregate(_), Some(Descriptor::Routine(routine))) => {
            editor.current_role().require_owner(routine.owner, || format!("function {}", routine.name))?;
        }
        _ => {}
    }
    if let (Some(Descriptor::Relation(before)), Descriptor::Relation(after)) = (before, after) {
        check_partition(editor, statement, before, after)?;
    }
    let known = before.map(uses).unwrap_or_default();
    let principal = editor.principal();
    uses(after).difference(&known).try_for_each(|used| principal.require(used, Privileges::USAGE | Privileges::EXECUTE))
}

/// A statement on a partitioned table also changes the partitions, which may have other owners. As in PostgreSQL, indexes
/// and foreign keys need no privilege on them.
fn check_partition(editor: &Editor<'_>, statement: &Ddl, before: &Table, after: &Table) -> SqlResult<()> {
    if before.partition_of.is_none() || before.partition_of != after.partition_of {
        return Ok(());
    }
    match statement {
        Ddl::CreateTrigger(_) if before.triggers != after.triggers => {
            editor.principal().require(&Securable::Relation(before.oid), Privileges::TRIGGER)
        }
        Ddl::AlterTable(_) | Ddl::Rename(_)
            if before.visible_columns().ne(after.visible_columns()) || before.checks != after.checks =>
        {
            editor.current_role().require_owner(before.owner, || format!("table {}", before.name))
        }
        _ => Ok(()),
    }
}

/// The types and the language on which a definition needs USAGE, and the functions on which it needs EXECUTE.
fn uses(descriptor: &Descriptor) -> BTreeSet<Securable> {
    let (types, functions): (Vec<Oid>, Vec<Oid>) = match descriptor {
        Descriptor::Relation(table) => (
            table.visible_columns().map(|column| column.declared_type().oid).collect(),
            table.triggers.iter().filter(|trigger| trigger.parent.is_none()).map(|trigger| trigger.function).collect(),
        ),
        Descriptor::Type(ty) => match &ty.kind {
            TypeDefinition::Enum(_) | TypeDefinition::Shell => Default::default(),
            TypeDefinition::Domain(domain) => (vec![domain.base.oid], Vec::new()),
            TypeDefinition::Range(range) => (vec![range.subtype], range.difference.into_iter().collect()),
        },
        Descriptor::Routine(routine) => {
            let (aggregate, parameters) =
                (routine.aggregate(), routine.parameters.iter().map(|parameter| parameter.ty));
            let steps = aggregate.into_iter().flat_map(|it| it.support_functions());
            let states = aggregate.into_iter().flat_map(|it| it.state_types());
            (parameters.chain([routine.result]).chain(states).collect(), steps.collect())
        }
        Descriptor::Operator(it) => (it.left.into_iter().chain([it.right, it.result]).collect(), vec![it.function]),
        Descriptor::Cast(cast) => match cast.conversion {
            CastConversion::Function(function) => (vec![cast.from, cast.to], vec![function]),
            CastConversion::InOut | CastConversion::Binary => (vec![cast.from, cast.to], Vec::new()),
        },
        _ => Default::default(),
    };
    let language = match descriptor {
        Descriptor::Routine(routine) => Securable::trusted_language(routine.language.name()),
        _ => None,
    };
    let types = types.into_iter().map(|ty| Securable::Type(ty).canonical());
    types.chain(functions.into_iter().map(Securable::Routine)).chain(language).collect()
}

/// Gives a new object its default privileges.
fn set_first_acl(editor: &mut Editor<'_>, mut descriptor: Descriptor) {
    let Some((class, owner, is_untouched)) =
        descriptor.protection().map(|it| (it.class, it.owner, it.acl.items.is_none()))
    else {
        return;
    };
    let acl =
        editor.catalog.acl_of_new_object(editor.database(), class, owner, descriptor.schema()).filter(|_| is_untouched);
    let Some(acl) = acl else { return };
    match &mut descriptor {
        Descriptor::Relation(table) if table.kind == RelationKind::Composite => Arc::make_mut(table).row_type_acl = acl,
        other => other.set_acl(acl),
    }
    editor.save(descriptor);
}
