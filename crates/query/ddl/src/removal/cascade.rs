//! Finds and reports everything that is dropped with an object, by PostgreSQL's rules and in its order.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, ColumnId, DependencyKind, DescriptorKind, ObjectId, Table};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::DropBehavior;
use types::Oid;

use crate::relation::{partitions, row_type, whole_row};
use crate::removal::remove;
use crate::{DroppedObject, Editor};

/// The number of objects that a DETAIL lists.
const REPORTED_MAX: usize = 100;

/// Drops objects with their dependents, or fails with the list of the dependents that need CASCADE.
pub fn drop_all(editor: &mut Editor<'_>, roots: &[ObjectId], behavior: DropBehavior) -> SqlResult<()> {
    let spares_foreign_keys = editor.online.is_some() && behavior == DropBehavior::Restrict;
    let closure = closure_to_drop(editor, roots, spares_foreign_keys)?;
    report(editor, &closure, roots, behavior)?;
    let is_listed =
        |object: &&ObjectId| !matches!(object, ObjectId::Column { .. }) || !closure.contains_table_of(**object);
    for &object in closure.order.iter().rev().filter(is_listed) {
        let (is_original, is_normal) = (closure.roots.contains(&object), closure.normal.contains(&object));
        editor.effects.report.dropped.push(DroppedObject { object, is_original, is_normal });
    }
    for &object in &closure.order {
        if !editor.is_temporary(object) {
            editor.effects.dropped.insert(object, behavior);
        }
    }
    row_type::follow_dropped_fields(editor, &closure.order)?;
    remove::all(editor, &closure.order)
}

/// Fails as [`drop_all`] would without CASCADE, and drops nothing.
pub fn check_droppable(editor: &Editor<'_>, roots: &[ObjectId]) -> SqlResult<()> {
    report(editor, &Closure::of(editor, roots)?, roots, DropBehavior::Restrict)
}

/// Drops objects with their dependents, without a notice.
pub fn drop_silently(editor: &mut Editor<'_>, roots: &[ObjectId]) -> SqlResult<()> {
    let closure = closure_to_drop(editor, roots, false)?;
    row_type::follow_dropped_fields(editor, &closure.order)?;
    remove::all(editor, &closure.order)
}

/// All objects that are dropped with the roots. A trigger, check or index that reads a whole row stays, and the row loses the
/// columns.
fn closure_to_drop(editor: &mut Editor<'_>, roots: &[ObjectId], spares_foreign_keys: bool) -> SqlResult<Closure> {
    let empty = || Closure { spares_foreign_keys, ..Closure::default() };
    let closure = empty().with_roots(editor, roots)?;
    let mut columns: BTreeMap<Oid, Vec<ColumnId>> = BTreeMap::new();
    for object in closure.order.iter().filter(|object| !closure.contains_table_of(**object)) {
        if let ObjectId::Column { table, column } = *object {
            columns.entry(table).or_default().push(column);
        }
    }
    if columns.is_empty() {
        return Ok(closure);
    }
    for (table, ids) in columns {
        editor.cx.check_cancellation()?;
        let (old, mut narrowed) = (editor.table(table), editor.edit_table(table));
        whole_row::remove_columns(&editor.catalog, &mut narrowed, &ids);
        editor.save_table(narrowed);
        if whole_row::is_indexed(&editor.catalog, &old) {
            editor.pending.outdated_storage.push(old);
        }
    }
    empty().with_roots(editor, roots)
}

/// The error for dropping a part of the implementation of another object.
pub fn required_by(object: &str, owner: &str) -> SqlError {
    SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, format!("cannot drop {object} because {owner} requires it"))
        .with_hint(format!("You can drop {owner} instead."))
}

#[derive(Default)]
struct Closure {
    /// Dependents come before the objects that they depend on.
    order: Vec<ObjectId>,
    /// The object through which each one was first reached; `None` for a root.
    causes: BTreeMap<ObjectId, Option<ObjectId>>,
    /// The objects that need no CASCADE: roots, and automatic or internal dependents.
    implicit: BTreeSet<ObjectId>,
    roots: BTreeSet<ObjectId>,
    /// The objects to which a normal dependency leads.
    normal: BTreeSet<ObjectId>,
    /// The extension whose script is running. Its members may therefore be dropped.
    updated: Option<Oid>,
    /// A foreign key outlives the index that it relies on. The statement checks at its end that it has another.
    spares_foreign_keys: bool,
}

impl Closure {
    fn of(editor: &Editor<'_>, roots: &[ObjectId]) -> SqlResult<Closure> {
        Closure::default().with_roots(editor, roots)
    }

    fn with_roots(self, editor: &Editor<'_>, roots: &[ObjectId]) -> SqlResult<Closure> {
        let (named, updated): (BTreeSet<ObjectId>, _) = (roots.iter().copied().collect(), editor.cx.extension);
        let mut closure = Closure { implicit: named.clone(), roots: named, updated, ..self };
        for &root in roots {
            match closure.extension_of(&editor.catalog, root).as_ref().or(owners(&editor.catalog, root).first()) {
                Some(owner) if !closure.implicit.contains(owner) => {
                    return Err(required_by(&editor.lookup().describe(root), &editor.lookup().describe(*owner)));
                }
                _ => closure.visit(&editor.catalog, root, None),
            }
        }
        Ok(closure)
    }

    fn visit(&mut self, catalog: &Catalog, object: ObjectId, cause: Option<ObjectId>) {
        if self.causes.contains_key(&object) {
            return;
        }
        // An object cannot be dropped without its owner, but a partition's index or trigger can be dropped with the partition.
        let is_inherited =
            |owner: &ObjectId| !matches!(object, ObjectId::Relation(_)) && owner.descriptor() != object.descriptor();
        let owner = owners(catalog, object).into_iter().find(|owner| !is_inherited(owner) && !self.contains(*owner));
        if let Some(owner) = self.extension_of(catalog, object).filter(|it| !self.contains(*it)).or(owner) {
            self.visit(catalog, owner, cause);
            return self.visit(catalog, object, cause);
        }
        self.causes.insert(object, cause);
        for edge in catalog.dependents(object).into_iter().rev() {
            let is_foreign_key = edge.kind == DependencyKind::Normal
                && matches!((object, edge.dependent), (ObjectId::Index { .. }, ObjectId::Constraint { .. }));
            if is_foreign_key && self.spares_foreign_keys {
                continue;
            }
            if edge.kind != DependencyKind::Normal || is_copied_key(catalog, edge.dependent) {
                self.implicit.insert(edge.dependent);
            }
            self.normal.extend((edge.kind == DependencyKind::Normal).then_some(edge.dependent));
            // Chains of views can be arbitrarily long.
            stacker::maybe_grow(64 << 10, 1 << 20, || self.visit(catalog, edge.dependent, Some(object)));
        }
        self.order.push(object);
    }

    fn extension_of(&self, catalog: &Catalog, member: ObjectId) -> Option<ObjectId> {
        catalog.extension_of(member).filter(|it| Some(it.oid) != self.updated).map(|it| ObjectId::Extension(it.oid))
    }

    fn contains(&self, object: ObjectId) -> bool {
        self.causes.contains_key(&object) || self.contains_table_of(object)
    }

    fn contains_table_of(&self, part: ObjectId) -> bool {
        let (kind, table) = part.descriptor();
        let table = ObjectId::Relation(table);
        kind == DescriptorKind::Relation && part != table && self.causes.contains_key(&table)
    }

    /// The objects that need CASCADE, each with the object that it depends on.
    fn cascaded(&self) -> Vec<(ObjectId, ObjectId)> {
        let explicit =
            self.order.iter().rev().filter(|it| !self.implicit.contains(it) && !self.contains_table_of(**it));
        explicit.filter_map(|object| Some((*object, self.causes[object]?))).collect()
    }
}

/// True for a partition's copy of a foreign key. It is dropped with the key of the partitioned table, which is reported
/// instead.
fn is_copied_key(catalog: &Catalog, object: ObjectId) -> bool {
    let ObjectId::Constraint { table, constraint } = object else { return false };
    let is_copy = |table: &Table| Some(table.declared_key(table.foreign_key(constraint)?).parent.is_some());
    catalog.table(table).and_then(is_copy).unwrap_or(false)
}

/// The objects of whose implementation `object` is a part.
fn owners(catalog: &Catalog, object: ObjectId) -> Vec<ObjectId> {
    match object {
        ObjectId::Column { table, column } => {
            let scheme = catalog.table(table).and_then(|table| table.partition_scheme());
            let is_key = scheme.is_some_and(|scheme| partitions::key_columns(scheme).contains(&column));
            is_key.then_some(ObjectId::Relation(table)).into_iter().collect()
        }
        _ => {
            let edges = catalog.dependencies_of(object).into_iter();
            edges.filter(|edge| edge.kind == DependencyKind::Internal).map(|edge| edge.referenced).collect()
        }
    }
}

fn report(editor: &Editor<'_>, closure: &Closure, roots: &[ObjectId], behavior: DropBehavior) -> SqlResult<()> {
    let cascaded = closure.cascaded();
    if cascaded.is_empty() {
        return Ok(());
    }
    if behavior == DropBehavior::Restrict {
        let error = match roots {
            [root] => SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop {} because other objects depend on it", editor.lookup().describe(*root)),
            ),
            _ => SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot drop desired object(s) because other objects depend on them",
            ),
        };
        let line = |object, cause| {
            format!("{} depends on {}", editor.lookup().describe(object), describe_cause(editor, object, cause))
        };
        return Err(error
            .with_detail(listing(&cascaded, line))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    let lines = listing(&cascaded, |object, _| format!("drop cascades to {}", editor.lookup().describe(object)));
    editor.notices().notice_error(match cascaded.len() {
        1 => SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, lines),
        count => SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, format!("drop cascades to {count} other objects"))
            .with_detail(lines),
    });
    Ok(())
}

/// A column depends on its declared type, which can be the row type or the array type of `cause`.
fn describe_cause(editor: &Editor<'_>, object: ObjectId, cause: ObjectId) -> String {
    if let ObjectId::Column { table, column } = object
        && let Some(ty) = editor.table(table).column(column).map(|column| column.declared_type().oid)
        && ObjectId::of_type(ty) == Some(cause)
    {
        return editor.lookup().describe(ObjectId::Type(ty));
    }
    editor.lookup().describe(cause)
}

fn listing(objects: &[(ObjectId, ObjectId)], line: impl Fn(ObjectId, ObjectId) -> String) -> String {
    let mut lines: Vec<String> =
        objects.iter().take(REPORTED_MAX).map(|(object, cause)| line(*object, *cause)).collect();
    if objects.len() > REPORTED_MAX {
        lines.push(format!("and {} other objects (see server log for list)", objects.len() - REPORTED_MAX));
    }
    lines.join("\n")
}
