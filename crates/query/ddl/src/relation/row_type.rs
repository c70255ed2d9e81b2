//! Keeps stored expressions in step with the composite types that they use, including the row types of tables.
//!
//! An expression selects a field by its position, and its constructors and constants list all fields. When a type gains
//! or loses a field, every expression that can see a value of the type is therefore adjusted. Every statement that adds or
//! drops a field comes through here, so this is also where a change is refused that something could not follow.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnId, Descriptor, DescriptorId, IndexColumn, ObjectId, Referent, RelationKind, StoredExpr,
    StoredQuery, TableDescriptor, TypeDefinition,
};
use functions::{Expr, FieldUse};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, SqlType};

use crate::Editor;
use crate::relation::whole_row;

/// Gives constructors and constants a NULL for each field that the saved relation has gained.
pub fn follow_added_fields(editor: &mut Editor<'_>, relation: Oid) -> SqlResult<()> {
    let fields: Vec<SqlType> = editor.table(relation).visible_columns().map(|column| column.ty).collect();
    follow(editor, relation, &fields, None, &BTreeSet::new())
}

/// Like [`follow_added_fields`], for a table that was defined before `relation` gained fields, and is not in the catalog yet.
/// Returns false if its index entries or its partitions would differ now.
pub fn catch_up_with_fields(catalog: &Catalog, relation: &TableDescriptor, table: &mut TableDescriptor) -> bool {
    let Some(ty) = relation.row_type() else { return true };
    let fields: Vec<SqlType> = relation.visible_columns().map(|column| column.ty).collect();
    let change = Change { catalog, ty, fields: &fields, removed: None, own_order: None };
    let (mut containers, _) = users_of(catalog, relation.oid);
    if table.visible_columns().filter_map(|it| ObjectId::of_type(it.ty.oid)).any(|it| containers.contains(&it)) {
        containers.insert(ObjectId::Relation(table.oid));
    }
    for (user, is_key, stored) in expressions_of_table(table) {
        let Ok(mut expr) = stored.to_expr() else { continue };
        let decides_entries = is_key || matches!(user, ObjectId::Index { .. });
        if decides_entries && expr.any(&mut |node| depends_on_fields(node, &containers, false)) {
            return false;
        }
        expr.walk_mut(&mut |node| _ = change.adjust(node));
        *stored = StoredExpr::new(expr);
    }
    true
}

/// Removes the columns among `objects`, which are about to be dropped, from the expressions that remain.
pub fn follow_dropped_fields(editor: &mut Editor<'_>, objects: &[ObjectId]) -> SqlResult<()> {
    let dropped: BTreeSet<ObjectId> = objects.iter().copied().collect();
    let mut relations = BTreeSet::new();
    for object in objects {
        if let ObjectId::Column { table, .. } = *object
            && !dropped.contains(&ObjectId::Relation(table))
        {
            relations.insert(table);
        }
    }
    for table in relations {
        let old = editor.table(table);
        let columns: Vec<_> = old.visible_columns().collect();
        let mut fields: Vec<SqlType> = columns.iter().map(|column| column.ty).collect();
        for (position, column) in columns.iter().enumerate().rev() {
            if dropped.contains(&ObjectId::Column { table, column: column.id }) {
                follow(editor, table, &fields, Some(position), &dropped)?;
                fields.remove(position);
            }
        }
    }
    Ok(())
}

/// Fails if a field of the relation cannot get another type, because a stored expression has a value of its row type.
pub fn check_not_computed(editor: &Editor<'_>, relation: &TableDescriptor) -> SqlResult<()> {
    let Some(ty) = relation.row_type() else { return Ok(()) };
    let (containers, users) = users_of(&editor.catalog, relation.oid);
    for mut descriptor in users.into_iter().filter_map(|id| editor.descriptor(id)) {
        let own_order = field_order(&editor.catalog, &descriptor, ty);
        let mut is_affected = |node: &Expr| match node {
            Expr::Const { value: Datum::Null, .. } => false,
            // `whole_row` adjusts it.
            Expr::Row { fields, .. } if is_whole(fields, own_order.as_deref()) => false,
            _ => ObjectId::of_type(node.ty().oid).is_some_and(|it| containers.contains(&it)),
        };
        for (user, _, stored) in expressions_of(&mut descriptor) {
            if stored.to_expr().is_ok_and(|expr| expr.any(&mut is_affected)) {
                return Err(in_use(editor, relation, user));
            }
        }
    }
    Ok(())
}

/// For the relation of a row type and for its partitions, their columns in the order of its fields.
fn field_order(catalog: &Catalog, descriptor: &Descriptor, ty: Oid) -> Option<Vec<ColumnId>> {
    let Descriptor::Relation(table) = descriptor else { return None };
    whole_row::field_orders(catalog, table).remove(&ty)
}

fn is_whole(fields: &[Expr], own_order: Option<&[ColumnId]>) -> bool {
    own_order.is_some_and(|order| whole_row::lists_columns(fields, order))
}

fn follow(
    editor: &mut Editor<'_>,
    relation: Oid,
    fields: &[SqlType],
    removed: Option<usize>,
    dropped: &BTreeSet<ObjectId>,
) -> SqlResult<()> {
    let relation = editor.table(relation);
    let Some(ty) = relation.row_type() else { return Ok(()) };
    let (containers, users) = users_of(&editor.catalog, relation.oid);
    for id in users {
        let Some(mut descriptor) = editor.descriptor(id) else { continue };
        if let Some(user) = positional_users(&descriptor, &containers).into_iter().find(|it| !dropped.contains(it))
            && !dropped.contains(&ObjectId::Relation(id.1))
        {
            return Err(in_use(editor, &relation, user));
        }
        check_printable(editor, &relation, &descriptor, dropped)?;
        let own_order = field_order(&editor.catalog, &descriptor, ty);
        let change = Change { catalog: &editor.catalog, ty, fields, removed, own_order: own_order.as_deref() };
        let mut is_changed = false;
        for (user, is_key, stored) in expressions_of(&mut descriptor) {
            if dropped.contains(&user) || dropped.contains(&ObjectId::Relation(id.1)) {
                continue;
            }
            let Ok(mut expr) = stored.to_expr() else { continue };
            // The encoding of a key depends on the number of its fields.
            let is_whole_key = is_key && ObjectId::of_type(expr.ty().oid).is_some_and(|it| containers.contains(&it));
            let decides_entries = is_key || matches!(user, ObjectId::Index { .. });
            let has_other_result =
                decides_entries && expr.any(&mut |node| depends_on_fields(node, &containers, removed.is_some()));
            if (is_whole_key || has_other_result) && own_order.is_none() {
                return Err(in_use(editor, &relation, user));
            }
            let mut reads_removed = false;
            expr.walk_mut(&mut |node| reads_removed |= change.adjust(node));
            if reads_removed {
                let message = format!(
                    "cannot drop a column of \"{}\" because {} reads it",
                    relation.name,
                    editor.lookup().describe(user)
                );
                return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint("Drop that object first."));
            }
            let adjusted = StoredExpr::new(expr);
            if adjusted != *stored {
                *stored = adjusted;
                is_changed = true;
            }
        }
        if !is_changed {
            continue;
        }
        if let Descriptor::Relation(table) = &mut descriptor {
            for check in Arc::make_mut(table).checks.iter_mut().filter(|check| check.condition.to_expr().is_ok()) {
                check.columns = check.condition.columns();
            }
        }
        editor.save(descriptor);
    }
    Ok(())
}

fn in_use(editor: &Editor<'_>, relation: &TableDescriptor, user: ObjectId) -> SqlError {
    let message = format!("cannot alter \"{}\" because {} uses it", relation.name, editor.lookup().describe(user));
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
}

/// The parts of a descriptor that store values of the `containers` without the ids of their attributes: as index keys, as the
/// bounds of partitions, or as the bounds of ranges.
fn positional_users(descriptor: &Descriptor, containers: &BTreeSet<ObjectId>) -> Vec<ObjectId> {
    match descriptor {
        Descriptor::Type(ty) if matches!(ty.kind, TypeDefinition::Range(_)) => vec![ObjectId::Type(ty.oid)],
        Descriptor::Relation(table) => {
            let has_row = |key: &[IndexColumn]| {
                let mut columns = key.iter().filter_map(|part| table.column(part.column));
                columns.any(|column| ObjectId::of_type(column.ty.oid).is_some_and(|it| containers.contains(&it)))
            };
            let indexes = table.indexes.iter().filter(|index| has_row(&index.columns));
            let scheme = table.partition_scheme().filter(|scheme| has_row(&scheme.columns));
            let indexes = indexes.map(|index| ObjectId::Index { table: table.oid, index: index.oid });
            indexes.chain(scheme.map(|_| ObjectId::Relation(table.oid))).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether the node is a built-in operation on a whole value of the `containers`, whose result may change when a field is
/// dropped, or else when one is added. An added field is NULL in every value.
fn depends_on_fields(node: &Expr, containers: &BTreeSet<ObjectId>, is_drop: bool) -> bool {
    let holds_row = |it: &Expr| ObjectId::of_type(it.ty().oid).is_some_and(|ty| containers.contains(&ty));
    let is_sensitive = match node.field_use() {
        FieldUse::Opaque => false,
        FieldUse::Values => is_drop,
        FieldUse::Any => true,
    };
    is_sensitive && (holds_row(node) || node.children().into_iter().any(holds_row))
}

/// Fails if a query of the descriptor could not be printed, and so not be dumped, once the relation has other fields.
fn check_printable(
    editor: &Editor<'_>,
    relation: &TableDescriptor,
    descriptor: &Descriptor,
    dropped: &BTreeSet<ObjectId>,
) -> SqlResult<()> {
    let (oid, mut queries) = (descriptor.oid(), Vec::new());
    match descriptor {
        Descriptor::Relation(table) => {
            queries.extend(table.query().map(|query| (ObjectId::Relation(oid), query, None)));
            for policy in &table.policies {
                let user = ObjectId::Policy { table: oid, policy: policy.oid };
                queries.extend(policy.using.iter().chain(&policy.with_check).map(|query| (user, query, None)));
            }
        }
        Descriptor::Routine(routine) => {
            let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
            queries.extend(statements.map(|query| (ObjectId::Routine(oid), query, Some(oid))));
        }
        _ => {}
    }
    for (user, query, routine) in queries {
        if dropped.contains(&user) || !query.may_convert_to(|ty| ty.oid == relation.oid) {
            continue;
        }
        let (name, user) = (&relation.name, editor.lookup().describe(user));
        let conversions = editor.catalog.row_conversions(relation.database, query, routine).map_err(|error| {
            error.with_hint(format!(
                "The error is in {user}, which converts rows to \"{name}\". Correct or drop it first."
            ))
        })?;
        if conversions.unprintable.contains(&relation.oid) {
            let message = format!("cannot alter \"{name}\" because {user} converts a computed record to it");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .with_hint("In that definition, cast each row constructor to the type directly."));
        }
    }
    Ok(())
}

/// The types whose values can contain the relation's row type, and the descriptors that use any of them.
fn users_of(catalog: &Catalog, relation: Oid) -> (BTreeSet<ObjectId>, BTreeSet<DescriptorId>) {
    let (mut containers, mut users) = (BTreeSet::new(), BTreeSet::new());
    let mut pending = vec![ObjectId::Relation(relation)];
    while let Some(ty) = pending.pop() {
        if !containers.insert(ty) {
            continue;
        }
        for edge in catalog.dependents(ty).into_iter().filter(|edge| edge.referenced == ty) {
            users.insert(edge.dependent.descriptor());
            match edge.dependent {
                ObjectId::Type(_) => pending.push(edge.dependent),
                ObjectId::Column { table, column } => {
                    let column = catalog.table(table).and_then(|table| table.column(column));
                    if column.is_some_and(|column| ObjectId::of_type(column.declared_type().oid) == Some(ty)) {
                        pending.push(ObjectId::Relation(table));
                    }
                }
                _ => {}
            }
        }
    }
    (containers, users)
}

/// An expression, the object that it belongs to, and whether it is a key of an index or of partitions.
type Use<'a> = (ObjectId, bool, &'a mut StoredExpr);

fn expressions_of(descriptor: &mut Descriptor) -> Vec<Use<'_>> {
    let (mut uses, oid) = (Vec::new(), descriptor.oid());
    match descriptor {
        Descriptor::Relation(table) => return expressions_of_table(Arc::make_mut(table)),
        Descriptor::Type(ty) => {
            if let TypeDefinition::Domain(domain) = &mut Arc::make_mut(ty).kind {
                uses.extend(domain.default.as_mut().map(|default| (ObjectId::Type(oid), false, default)));
                for check in &mut domain.checks {
                    let user = ObjectId::DomainConstraint { domain: oid, constraint: check.oid };
                    uses.push((user, false, &mut check.condition));
                }
            }
        }
        Descriptor::Routine(routine) => {
            let routine = Arc::make_mut(routine);
            for query in routine.standard_body.iter_mut().flat_map(|body| &mut body.statements) {
                uses.extend(literals_of(ObjectId::Routine(oid), query));
            }
            for parameter in &mut routine.parameters {
                uses.extend(parameter.default.as_mut().map(|default| (ObjectId::Routine(oid), false, default)));
            }
        }
        // The row filter of a publication cannot use user-defined types.
        _ => {}
    }
    uses
}

pub(super) fn expressions_of_table(relation: &mut TableDescriptor) -> Vec<Use<'_>> {
    let (mut uses, table) = (Vec::new(), relation.oid);
    for column in &mut relation.columns {
        let user = ObjectId::Default { table, column: column.id };
        uses.extend(column.default.iter_mut().chain(&mut column.generated).map(|expr| (user, false, expr)));
    }
    for check in &mut relation.checks {
        uses.push((ObjectId::Constraint { table, constraint: check.oid }, false, &mut check.condition));
    }
    for index in &mut relation.indexes {
        let user = ObjectId::Index { table, index: index.oid };
        uses.extend(index.expressions.iter_mut().map(|key| (user, true, key)));
        uses.extend(index.predicate.as_mut().map(|predicate| (user, false, predicate)));
    }
    for trigger in &mut relation.triggers {
        let user = ObjectId::Trigger { table, trigger: trigger.oid };
        uses.extend(trigger.condition.as_mut().map(|condition| (user, false, condition)));
    }
    for policy in &mut relation.policies {
        let user = ObjectId::Policy { table, policy: policy.oid };
        for query in policy.using.iter_mut().chain(&mut policy.with_check) {
            uses.extend(literals_of(user, query));
        }
    }
    match &mut relation.kind {
        RelationKind::Partitioned(scheme) => {
            uses.extend(scheme.expressions.iter_mut().map(|key| (ObjectId::Relation(table), true, key)));
        }
        RelationKind::View { query } | RelationKind::MaterializedView { query, .. } => {
            uses.extend(literals_of(ObjectId::Relation(table), query));
        }
        _ => {}
    }
    uses
}

fn literals_of(user: ObjectId, query: &mut Arc<StoredQuery>) -> impl Iterator<Item = Use<'_>> {
    Arc::make_mut(query).references.iter_mut().filter_map(move |reference| match &mut reference.target {
        Referent::Literal(constant) => Some((user, false, constant)),
        _ => None,
    })
}

/// A change of the fields of the type `ty`.
struct Change<'a> {
    catalog: &'a Catalog,
    ty: Oid,
    /// The types of the fields, including the one that is added or removed.
    fields: &'a [SqlType],
    /// The position of the field that is removed. `None` if fields were appended.
    removed: Option<usize>,
    /// The [`field_order`], if the expression belongs to the relation itself or to one of its partitions.
    own_order: Option<&'a [ColumnId]>,
}

impl Change<'_> {
    /// Adjusts one node. Returns true if it reads the removed field.
    fn adjust(&self, node: &mut Expr) -> bool {
        match node {
            Expr::Field { arg, index, .. } if arg.ty().oid == self.ty => {
                if self.removed == Some(*index) {
                    return true;
                }
                *index -= usize::from(self.removed.is_some_and(|removed| removed < *index));
            }
            // A whole row gets the new column itself, from `whole_row`.
            Expr::Row { fields, .. } if self.removed.is_none() && is_whole(fields, self.own_order) => {}
            Expr::Row { fields, ty } if ty.oid == self.ty => {
                self.resize(fields, |ty| Expr::Const { value: Datum::Null, ty });
            }
            Expr::Const { value, ty } => self.adjust_value(value, *ty),
            _ => {}
        }
        false
    }

    fn adjust_value(&self, value: &mut Datum, ty: SqlType) {
        let ty = self.catalog.base_type(ty);
        match value {
            Datum::Record(old) => {
                let mut values = old.to_vec();
                if ty.oid == self.ty {
                    self.resize(&mut values, |_| Datum::Null);
                } else if let Some(relation) = self.catalog.relation_of_type(ty.oid) {
                    for (value, column) in values.iter_mut().zip(relation.visible_columns()) {
                        self.adjust_value(value, column.ty);
                    }
                }
                *value = Datum::tuple(values);
            }
            Datum::Array(array) => {
                let Some(element) = ty.element() else { return };
                for value in &mut Arc::make_mut(array).elements {
                    self.adjust_value(value, element);
                }
            }
            _ => {}
        }
    }

    fn resize<T>(&self, values: &mut Vec<T>, null: impl Fn(SqlType) -> T) {
        let width = values.len();
        match self.removed {
            None => values.extend(self.fields.iter().skip(width).copied().map(null)),
            Some(position) if width == self.fields.len() => {
                values.remove(position);
            }
            // A whole row has lost the column already.
            Some(_) => {}
        }
    }
}
