//! Tells event triggers what a statement has done.
//!
//! The subject of a statement is the object that it names. If it names none that exists, the subject is found by comparing
//! the catalog before and after it. Dropped objects are recorded where their dependents are collected.

use catalog::{Catalog, IndexDescriptor, ObjectId, RelationKind, SequenceDescriptor};
use syntax::ast::{Access, AlterEnum, Ddl, GrantObjects, Name, ObjectKind, ObjectName, ObjectReference};

use crate::context::{DroppedObject, ReportedCommand, Subject};
use crate::editor::changes;
use crate::{Editor, address, command, event_trigger};

/// The state before a statement, or before an element of CREATE SCHEMA.
pub struct Baseline {
    catalog: Catalog,
    named: Option<ObjectId>,
    /// The number of commands that were reported.
    position: usize,
}

impl Baseline {
    pub fn of(editor: &Editor<'_>, statement: &Ddl) -> Baseline {
        Baseline {
            catalog: editor.catalog.clone(),
            named: named(editor, statement),
            position: editor.effects.report.commands.len(),
        }
    }

    /// Adds to the editor's report what the statement has done since.
    pub fn report(self, editor: &mut Editor<'_>, statement: &Ddl) {
        let Some(tag) = event_trigger::event_tag(statement) else { return };
        let on_kind = |kind: String| vec![ReportedCommand { tag: tag.clone(), subject: Subject::Kind(kind) }];
        let commands = match statement {
            Ddl::Drop(_) | Ddl::DropRoutines(_) | Ddl::Access(Access::DropOwned { .. }) => Vec::new(),
            // REINDEX reports each index itself, as it rebuilds it.
            Ddl::Reindex(_) => Vec::new(),
            Ddl::Access(Access::Grant { objects, .. }) => on_kind(granted_kind(objects).to_owned()),
            Ddl::Access(Access::DefaultPrivileges { kind, .. }) => on_kind(format!("{}S", command::keywords(*kind))),
            _ => self.commands(editor, statement, &tag),
        };
        let of_elements = editor.effects.report.commands.split_off(self.position);
        editor.effects.report.commands.extend(commands.into_iter().chain(of_elements));
        for object in self.removed_parts(editor, statement) {
            if editor.effects.report.dropped.iter().all(|known| known.object != object) {
                editor.effects.report.dropped.push(DroppedObject { object, is_original: true, is_normal: false });
            }
        }
    }

    /// PostgreSQL creates a table's sequences, indexes and foreign keys by commands of their own, and lists those too.
    fn commands(&self, editor: &Editor<'_>, statement: &Ddl, tag: &str) -> Vec<ReportedCommand> {
        let mut created = editor.changes().created_since(&self.catalog);
        if let Ddl::CreateSchema(_) = statement {
            created.retain(|object| matches!(object, ObjectId::Schema(_)));
        }
        let is_implied = |object: &ObjectId| {
            let kind = editor.catalog.table(object.oid()).map(|relation| &relation.kind);
            matches!(kind, Some(RelationKind::Sequence(SequenceDescriptor { owned_by: Some(_), .. })))
                && !matches!(statement, Ddl::CreateSequence(_))
        };
        let (sequences, created): (Vec<ObjectId>, Vec<ObjectId>) = created.into_iter().partition(is_implied);
        let indexes = self.new_indexes(editor);
        let changed = || {
            created
                .first()
                .or(indexes.first())
                .copied()
                .or_else(|| editor.pending.saved.iter().find_map(|id| changes::object_of(&editor.catalog, *id)))
        };
        let Some(subject) = self.named.or_else(|| named(editor, statement)).or_else(changed) else { return Vec::new() };

        let mut commands: Vec<(&str, ObjectId)> = sequences.iter().map(|it| ("CREATE SEQUENCE", *it)).collect();
        commands.push((tag, subject));
        if let (Ddl::CreateTable(_), Some(table)) = (statement, editor.catalog.table(subject.oid())) {
            commands.extend(indexes.iter().map(|index| ("CREATE INDEX", *index)));
            commands
                .extend(table.foreign_keys.iter().any(|key| key.parent.is_none()).then_some(("ALTER TABLE", subject)));
        }
        commands.extend(sequences.iter().map(|sequence| ("ALTER SEQUENCE", *sequence)));
        let subject_of = |object: ObjectId| match statement {
            Ddl::AlterComposite { .. } => Subject::Attributes(object.oid()),
            _ => Subject::Object(object),
        };
        commands
            .into_iter()
            .map(|(tag, object)| ReportedCommand { tag: tag.to_owned(), subject: subject_of(object) })
            .collect()
    }

    /// Without those that a partition gets from its parent.
    fn new_indexes(&self, editor: &Editor<'_>) -> Vec<ObjectId> {
        let is_new = |index: &&IndexDescriptor| index.parent.is_none() && self.catalog.index(index.oid).is_none();
        let mut indexes = Vec::new();
        for table in editor.pending.saved.iter().filter_map(|(_, oid)| editor.catalog.table(*oid)) {
            indexes.extend(
                table.named_indexes().filter(is_new).map(|it| ObjectId::Index { table: table.oid, index: it.oid }),
            );
        }
        indexes
    }

    /// The objects that are dropped without a search for dependents: defaults, and the index of DROP INDEX CONCURRENTLY.
    fn removed_parts(&self, editor: &Editor<'_>, statement: &Ddl) -> Vec<ObjectId> {
        if let Ddl::Drop(_) = statement {
            return editor.effects.unfinished.iter().filter_map(|index| self.catalog.object(*index)).collect();
        }
        let mut removed = Vec::new();
        for (old, new) in
            editor.pending.saved.iter().filter_map(|id| self.catalog.table(id.1).zip(editor.catalog.table(id.1)))
        {
            let had_default = old.visible_columns().filter(|it| it.default.is_some() && it.identity.is_none());
            let lost = had_default.filter(|it| new.column(it.id).is_some_and(|now| now.default.is_none()));
            removed.extend(lost.map(|column| ObjectId::Default { table: old.oid, column: column.id }));
        }
        removed
    }
}

fn granted_kind(objects: &GrantObjects) -> &'static str {
    match objects {
        GrantObjects::Named(kind, _) | GrantObjects::AllInSchema(kind, _) => command::keywords(*kind),
        GrantObjects::Routines(routines) => {
            command::keywords(routines.first().map_or(ObjectKind::Routine, |it| it.kind))
        }
        GrantObjects::Parameters(_) => "PARAMETER",
    }
}

/// The object that a statement names, where the changes would not tell: there may be none, or several.
fn named(editor: &Editor<'_>, statement: &Ddl) -> Option<ObjectId> {
    let whole = |kind, name: &ObjectName| ObjectReference::new(kind, name.clone());
    let part =
        |kind, table: &ObjectName, name: &Name| ObjectReference { member: Some(name.clone()), ..whole(kind, table) };
    let object = match statement {
        Ddl::Rename(rename) => rename.object.clone(),
        Ddl::SetSchema { object, .. } | Ddl::OwnerTo { object, .. } | Ddl::Comment { object, .. } => object.clone(),
        Ddl::AlterTable(alter) => whole(ObjectKind::Table, &alter.name),
        Ddl::AlterSequence { name, .. } | Ddl::RefreshMaterializedView { name, .. } => whole(ObjectKind::Table, name),
        Ddl::AlterEnum(AlterEnum { name, .. }) | Ddl::AlterComposite { name, .. } | Ddl::AlterDomain { name, .. } => {
            whole(ObjectKind::Type, name)
        }
        Ddl::AlterExtension { name, .. } => whole(ObjectKind::Extension, &ObjectName::unqualified(name.clone())),
        Ddl::CreateTrigger(create) => part(ObjectKind::Trigger, &create.table, &create.name),
        Ddl::Access(Access::CreatePolicy { policy, .. } | Access::AlterPolicy(policy)) => {
            part(ObjectKind::Policy, &policy.table, &policy.name)
        }
        Ddl::Access(Access::RenamePolicy { name, table, .. }) => part(ObjectKind::Policy, table, name),
        _ => return None,
    };
    address::resolve_for_alter(editor, &object, false).ok().flatten()
}
