//! The objects that follow a column to its new type in ALTER TABLE CONCURRENTLY: views, policies and the column's sequence.
//!
//! Each view or policy is printed as it was before the statement, and that text is bound again. The result is the same as if its
//! owner had dropped it and created it from a dump, but it keeps its OID, privileges, triggers and comments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{
    Catalog, ColumnDescriptor, Deparser, DependencyKind, DescriptorKind, ObjectId, RelationKind, Table, TableDescriptor,
};
use sqlstate::SqlResult;
use types::{Oid, SqlType};

use crate::relation::columns::{self, ColumnType};
use crate::relation::sequences::SequenceSpec;
use crate::relation::{row_type, sequences};
use crate::table::alter::column_type::convert_expressions;
use crate::user_type::composite;
use crate::{Editor, policy};

/// Updates the dependents of the columns whose types the statement has changed.
pub fn follow_types(editor: &mut Editor<'_>) -> SqlResult<()> {
    let mut stale = Stale::default();
    let edited: Vec<Table> =
        editor.changes().edited.iter().filter_map(|id| editor.catalog.table(id.1)).cloned().collect();
    for table in edited {
        for column in retyped_columns(editor, &table) {
            stale.add_dependents(&editor.catalog, &table, column);
            widen_sequences(editor, &table, column)?;
        }
    }
    while let Some((_, object)) = stale.objects.pop_first() {
        editor.cx.check_cancellation()?;
        let owner = editor.table(object.descriptor().1);
        editor.current_role().require_owner(owner.owner, || format!("{} {}", owner.kind_name(), owner.name))?;
        let bound = match object {
            ObjectId::Policy { policy, .. } => bind_policy(editor, &owner, policy),
            _ => bind_view(editor, &owner, &mut stale),
        };
        let context = || format!("binding {} to the new column types", editor.lookup().describe(object));
        bound.map_err(|error| error.in_context(context()))?;
    }
    Ok(())
}

/// The views and policies that have yet to be bound again.
#[derive(Default)]
struct Stale {
    /// Ordered by depth, so that each comes after the views that it reads.
    objects: BTreeSet<(usize, ObjectId)>,
    depths: BTreeMap<Oid, usize>,
}

impl Stale {
    fn add_dependents(&mut self, catalog: &Catalog, table: &TableDescriptor, column: &ColumnDescriptor) {
        for edge in catalog.dependents(ObjectId::Column { table: table.oid, column: column.id }) {
            let depth = match edge.dependent {
                ObjectId::Relation(view) if edge.kind == DependencyKind::Normal => self.depth(catalog, view),
                ObjectId::Policy { .. } => usize::MAX,
                _ => continue,
            };
            self.objects.insert((depth, edge.dependent));
        }
    }

    /// The number of levels of views, from this relation down.
    fn depth(&mut self, catalog: &Catalog, relation: Oid) -> usize {
        if let Some(depth) = self.depths.get(&relation) {
            return *depth;
        }
        // CREATE OR REPLACE can make views read each other.
        self.depths.insert(relation, 0);
        let Some(query) = catalog.table(relation).and_then(|view| view.query()) else { return 0 };
        let read = query.depends_on.iter().map(|it| it.descriptor()).filter(|id| id.0 == DescriptorKind::Relation);
        let depth = 1 + read.map(|(_, oid)| self.depth(catalog, oid)).max().unwrap_or(0);
        self.depths.insert(relation, depth);
        depth
    }
}

/// The columns of a relation that had other types before the statement.
fn retyped_columns<'t>(editor: &Editor<'_>, table: &'t TableDescriptor) -> Vec<&'t ColumnDescriptor> {
    let Some(before) = editor.cx.catalog.table(table.oid) else { return Vec::new() };
    let type_of = |column: &ColumnDescriptor| (column.declared_type(), column.collation);
    let is_retyped = |new: &&ColumnDescriptor| before.column(new.id).is_some_and(|old| type_of(old) != type_of(new));
    table.visible_columns().filter(is_retyped).collect()
}

fn bind_view(editor: &mut Editor<'_>, old: &Table, stale: &mut Stale) -> SqlResult<()> {
    let names: Vec<&str> = old.visible_columns().map(|column| column.name.as_str()).collect();
    let stored = old.query().expect("only a view depends on a column in this way");
    let text = Deparser::new(editor.cx.catalog, &editor.path).query(stored, &names)?;
    let (bound, query) = editor.binder().bind_view(text.trim())?;
    let kind = RelationKind::View { query: Arc::new(query) };
    let mut view = TableDescriptor { kind, ..TableDescriptor::clone(old) };
    for (position, column) in old.visible_columns().enumerate() {
        let changed = columns::column_mut(&mut view, column.id);
        ColumnType::of_output(editor, &bound.plan, position).assign_to(editor, changed);
        if (changed.declared_type(), changed.collation) != (column.declared_type(), column.collation) {
            columns::check_unused(editor, old, column)?;
            composite::check_not_stored(editor, old)?;
            row_type::check_not_computed(editor, old)?;
            convert_expressions(editor, changed)?;
            stale.add_dependents(&editor.catalog, old, column);
        }
    }
    editor.lock_with_dependents(ObjectId::Relation(view.oid));
    editor.save_table(view);
    Ok(())
}

fn bind_policy(editor: &mut Editor<'_>, table: &Table, oid: Oid) -> SqlResult<()> {
    let before = editor.cx.catalog.table(table.oid).expect("the statement creates no table");
    let (deparser, mut changed) = (Deparser::new(editor.cx.catalog, &editor.path), TableDescriptor::clone(table));
    for stored in changed.policies.iter_mut().filter(|it| it.oid == oid) {
        for condition in stored.using.iter_mut().chain(&mut stored.with_check) {
            *condition = policy::condition(editor, table, &deparser.policy_condition(condition, before)?)?;
        }
    }
    editor.save_table(changed);
    Ok(())
}

/// Gives the sequences that a column owns its type, if that is a wider integer. One that cycles is meant to keep its bounds.
fn widen_sequences(editor: &mut Editor<'_>, table: &TableDescriptor, column: &ColumnDescriptor) -> SqlResult<()> {
    let rank = |ty: SqlType| [SqlType::INT2, SqlType::INT4, SqlType::INT8].iter().position(|integer| *integer == ty);
    for edge in editor.catalog.dependents(ObjectId::Column { table: table.oid, column: column.id }) {
        let ObjectId::Relation(oid) = edge.dependent else { continue };
        let mut relation = editor.edit_table(oid);
        if let RelationKind::Sequence(sequence) = &mut relation.kind
            && rank(sequence.ty) < rank(column.ty)
            && !sequence.cycle
        {
            let mut spec = SequenceSpec::of(sequence);
            spec.retype(column.ty)?;
            let owned_by = sequence.owned_by;
            *sequence = spec.into_descriptor(sequence.storage);
            sequence.owned_by = owned_by;
            sequences::save(editor, relation);
        }
    }
    Ok(())
}
