//! The ownership and the privileges that each DDL statement needs on the objects that it names.
//!
//! A name that does not resolve is left for the statement to report. CREATE on a schema is checked where the schema is
//! chosen, and the privileges on the types and functions in a definition are checked in [`super::created`].

use catalog::{ColumnId, Descriptor, ObjectId, Privileges, RelationKind, Securable, Table, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::*;
use types::Oid;

use crate::editor::{kinds, lookup, roles};
use crate::relation::foreign_keys::may_be_self_reference;
use crate::{DdlContext, Editor, address};

/// [`authorize`] for the statement runner, so that a role cannot lock a table by a statement that it may not run.
///
/// Returns the owner of the table whose stored expressions the statement evaluates. They must run as that role: otherwise
/// a superuser's REFRESH or REINDEX would lend its privileges to another role's functions.
pub fn authorize_before_locking(context: DdlContext<'_>, statement: &Ddl) -> SqlResult<Option<Oid>> {
    let editor = Editor::new(context);
    authorize(&editor, statement)?;
    let name = match statement {
        Ddl::CreateIndex(CreateIndex { table: name, .. })
        | Ddl::RefreshMaterializedView { name, .. }
        | Ddl::Reindex(Reindex { kind: ReindexKind::Index | ReindexKind::Table, name, .. }) => name,
        _ => return Ok(None),
    };
    Ok(Check(&editor).table_behind(name)?.map(|table| table.owner))
}

pub fn authorize(editor: &Editor<'_>, statement: &Ddl) -> SqlResult<()> {
    if editor.principal().is_superuser() { Ok(()) } else { Check(editor).statement(statement) }
}

/// Checks a subcommand of ALTER TABLE again just before it runs. An earlier one may have dropped the object that had one of its
/// names, which then leads to another schema of the search path.
pub fn authorize_subcommand(editor: &Editor<'_>, table: &Table, action: &AlterTableAction) -> SqlResult<()> {
    if editor.principal().is_superuser() { Ok(()) } else { Check(editor).subcommand(table, action) }
}

#[derive(Clone, Copy)]
struct Check<'e, 'a>(&'e Editor<'a>);

/// Keeps only a denial among the errors of a lookup.
fn found<T>(lookup: SqlResult<T>) -> SqlResult<Option<T>> {
    match lookup {
        Err(error) if error.state() == sqlstate::INSUFFICIENT_PRIVILEGE => Err(error),
        lookup => Ok(lookup.ok()),
    }
}

impl Check<'_, '_> {
    fn statement(self, statement: &Ddl) -> SqlResult<()> {
        let editor = self.0;
        match statement {
            Ddl::CreateTable(create) => self.create_table(create),
            Ddl::CreateIndex(create) => {
                self.own_relation(&create.table)?.map_or(Ok(()), |it| editor.current_role().require_create(it.schema))
            }
            Ddl::CreateSequence(create) => self.sequence_options(&create.options),
            Ddl::CreateSchema(create) => self.create_schema(create),
            Ddl::CreateDatabase(create) => self.create_database(create),
            Ddl::CreateEventTrigger(create) => {
                let message = format!("permission denied to create event trigger \"{}\"", create.name);
                Err(SqlError::permission_denied(message).with_hint("Must be superuser to create an event trigger."))
            }
            Ddl::AlterEventTrigger { object, .. } | Ddl::AlterTextSearch { object, .. } => self.own(object).map(drop),
            Ddl::CreateRoutine(create) => self.routine_options(&create.options),
            Ddl::CreateCast(create) => self.own_cast(&create.source, &create.target),
            Ddl::CreateTrigger(create) => {
                let referenced = create.constraint.as_ref().and_then(|constraint| constraint.referenced.as_ref());
                let mut tables = std::iter::once(&create.table).chain(referenced);
                tables.try_for_each(|table| self.on_relation(table, Privileges::TRIGGER).map(drop))
            }
            Ddl::AlterTable(alter) if alter.is_for_cluster => self.maintain(&alter.name),
            Ddl::AlterTable(alter)
                if matches!(
                    alter.actions[..],
                    [AlterTableAction::SetTenants(_) | AlterTableAction::SetWithoutTenants]
                ) =>
            {
                let database = editor.catalog.database_by_oid(editor.database());
                database.map_or(Ok(()), |database| self.own_database(&database.name))
            }
            Ddl::AlterTable(alter) => self.alter_table(alter),
            Ddl::AlterSequence { name, options, .. } => {
                self.own_relation(name).and_then(|_| self.sequence_options(options))
            }
            Ddl::AlterDatabase { name, .. } => self.own_database(name.as_str()),
            Ddl::AlterEnum(AlterEnum { name, .. }) | Ddl::AlterDomain { name, .. } => self.own_type(name).map(drop),
            // The statement looks for a relation, which a domain or an enum of the same name does not hide.
            Ddl::AlterComposite { name, .. } => self.own_type(name).and_then(|_| self.own_relation(name)).map(drop),
            Ddl::AlterRoutine { object, options } => self.own(object).and_then(|_| self.routine_options(options)),
            Ddl::AlterExtension { name, member, .. } => {
                self.own_named(ObjectKind::Extension, &ObjectName::unqualified(name.clone()))?;
                self.own(member).map(drop)
            }
            Ddl::CreateStatistics(create) => self.own_relation(&create.table).map(drop),
            Ddl::AlterStatistics { name, .. } => self.own_named(ObjectKind::Statistics, name),
            Ddl::RefreshCollationVersion(name) => self.own_named(ObjectKind::Collation, name),
            Ddl::RefreshMaterializedView { name, .. } => self.maintain(name),
            Ddl::Rename(rename) => self.rename(&rename.object),
            Ddl::SetSchema { object, schema, .. } => {
                match (self.own(object)?, editor.lookup().schema_named(schema.as_str())) {
                    (Some(_), Ok(schema)) => editor.current_role().require_create(schema),
                    _ => Ok(()),
                }
            }
            Ddl::OwnerTo { object, .. } => self.own(object).map(drop),
            Ddl::Comment { object, .. } => self.comment(object),
            Ddl::Drop(drop) => drop.names.iter().try_for_each(|name| {
                self.drop(&ObjectReference {
                    member: drop.member.clone(),
                    ..ObjectReference::new(drop.kind, name.clone())
                })
            }),
            Ddl::DropRoutines(drop) => drop.objects.iter().try_for_each(|object| self.drop(object)),
            Ddl::Truncate(truncate) => self.truncate(truncate),
            Ddl::Reindex(Reindex { kind, name, .. }) => match kind {
                ReindexKind::Index | ReindexKind::Table => self.maintain(name),
                _ if editor.principal().has_privileges_of(builtin::roles::MAINTAIN) => Ok(()),
                ReindexKind::Schema => self.own_named(ObjectKind::Schema, name),
                ReindexKind::Database | ReindexKind::System => {
                    let current =
                        self.0.catalog.database_by_oid(self.0.database()).filter(|_| name.name.text.is_empty());
                    self.own_database(current.map_or(name.name.as_str(), |database| database.name.as_str()))
                }
            },
            Ddl::CreateShellType(_) => Err(SqlError::permission_denied("must be superuser to create a base type")),
            // These need only CREATE on their schema, and the privileges on what they use.
            Ddl::CreateTableAs(_)
            | Ddl::CreateTableAsExecute(_)
            | Ddl::CreateView(_)
            | Ddl::CreateEnum { .. }
            | Ddl::CreateComposite { .. }
            | Ddl::CreateRange { .. }
            | Ddl::CreateDomain(_)
            | Ddl::CreateAggregate(_)
            | Ddl::CreateOperator { .. }
            | Ddl::CreateTextSearch { .. }
            | Ddl::CreateCollation(_) => Ok(()),
            // These have rules of their own.
            Ddl::CreateRole(_)
            | Ddl::AlterRole(_)
            | Ddl::Access(_)
            | Ddl::CreateExtension { .. }
            | Ddl::UpdateExtension { .. }
            | Ddl::CreatePublication(_)
            | Ddl::AlterPublication { .. }
            | Ddl::CreateSubscription(_)
            | Ddl::AlterSubscription(_) => Ok(()),
        }
    }

    // ---- ownership ----

    /// The relation with this name, or the table of the index with this name.
    fn table_behind(self, name: &ObjectName) -> SqlResult<Option<Table>> {
        let of_index = found(self.0.lookup().find_index(name))?.flatten().map(|(table, _)| table);
        Ok(found(self.0.lookup().relation(name))?.or(of_index))
    }

    fn own_relation(self, name: &ObjectName) -> SqlResult<Option<Table>> {
        let Some(table) = self.table_behind(name)? else { return Ok(None) };
        let kind = if table.name == name.name.text { table.kind_name() } else { "index" };
        self.0.current_role().require_owner(table.owner, || format!("{kind} {}", name.name))?;
        Ok(Some(table))
    }

    /// Requires MAINTAIN, which the owner has.
    fn maintain(self, name: &ObjectName) -> SqlResult<()> {
        match self.table_behind(name)? {
            Some(table) if self.0.principal().may_maintain(&table) => Ok(()),
            _ => self.own_relation(name).map(drop),
        }
    }

    fn own_database(self, name: &str) -> SqlResult<()> {
        let owner = self.0.catalog.database(name).map(|database| database.owner);
        owner.map_or(Ok(()), |owner| self.0.current_role().require_owner(owner, || format!("database {name}")))
    }

    fn type_owner(self, ty: Oid) -> Oid {
        self.0.catalog.protection(self.0.database(), &Securable::Type(ty)).map_or(builtin::ROOT, |it| it.owner)
    }

    fn own_type(self, name: &ObjectName) -> SqlResult<Option<Oid>> {
        let Some(ty) = found(kinds::type_named(self.0, name))? else { return Ok(None) };
        self.0
            .current_role()
            .require_owner(self.type_owner(ty), || format!("type {}", self.0.lookup().type_name(ty)))
            .map(|()| Some(ty))
    }

    fn own_cast(self, source: &TypeName, target: &TypeName) -> SqlResult<()> {
        let editor = self.0;
        let (Some(source), Some(target)) =
            (found(editor.binder().bind_type(source))?, found(editor.binder().bind_type(target))?)
        else {
            return Ok(());
        };
        if editor.principal().has_privileges_of(self.type_owner(source.oid)) {
            return Ok(());
        }
        let types = || {
            format!("type {} or type {}", editor.lookup().type_name(source.oid), editor.lookup().type_name(target.oid))
        };
        editor.current_role().require_owner(self.type_owner(target.oid), types)
    }

    fn own_named(self, kind: ObjectKind, name: &ObjectName) -> SqlResult<()> {
        self.own(&ObjectReference::new(kind, name.clone())).map(drop)
    }

    /// Requires the ownership of any object. Returns the descriptor that holds it, if it exists and belongs to a schema.
    fn own(self, object: &ObjectReference) -> SqlResult<Option<Descriptor>> {
        use ObjectKind::*;
        let (editor, name) = (self.0, &object.name);
        match (object.kind, object.signature.as_deref()) {
            (Role | LargeObject, _) => return Ok(None),
            (Database, _) => return self.own_database(name.name.as_str()).map(|()| None),
            (_, Some(Signature::Cast { source, target })) => return self.own_cast(source, target).map(|()| None),
            (
                Table | View | MaterializedView | ForeignTable | Index | Sequence | Column | Attribute | Constraint,
                _,
            ) => {
                return Ok(self.own_relation(name)?.map(Descriptor::Relation));
            }
            (Type | Domain | DomainConstraint, _) => {
                let object = self.own_type(name)?.and_then(ObjectId::of_type);
                return Ok(object.and_then(|object| editor.descriptor(object.descriptor())));
            }
            _ => {}
        }
        let Some(id) = found(address::resolve(editor, object))? else { return Ok(None) };
        let descriptor = editor.descriptor(id.descriptor());
        let owner = match &descriptor {
            Some(Descriptor::Extension(extension)) => Some(editor.catalog.extension_owner(extension)),
            other => other.as_ref().and_then(Descriptor::owner),
        };
        let kind = if object.member.is_some() {
            "relation".to_owned()
        } else if object.kind == Statistics {
            "statistics object".to_owned()
        } else {
            crate::command::keywords(object.kind).to_lowercase()
        };
        editor
            .current_role()
            .require_owner(owner.unwrap_or(builtin::ROOT), || format!("{kind} {}", lookup::shown(name)))?;
        Ok(descriptor)
    }

    /// The owner of a schema may drop any object in it.
    fn drop(self, object: &ObjectReference) -> SqlResult<()> {
        let editor = self.0;
        let id = found(address::resolve(editor, object))?.filter(|_| object.kind != ObjectKind::Extension);
        let in_schema = id.filter(|_| object.member.is_none());
        let schema =
            in_schema.and_then(|id| editor.catalog.schema_by_oid(editor.descriptor(id.descriptor())?.schema()?));
        let is_missing_member = id.is_none() && object.member.is_some();
        if is_missing_member
            || schema.is_some_and(|it| !it.is_temporary() && editor.principal().has_privileges_of(it.owner))
        {
            return Ok(());
        }
        self.own(object).map(drop)
    }

    fn rename(self, object: &ObjectReference) -> SqlResult<()> {
        let editor = self.0;
        let descriptor = self.own(object)?;
        match object.kind {
            ObjectKind::Database => editor.current_role().require_create_db("rename database"),
            ObjectKind::Schema | ObjectKind::Publication if descriptor.is_some() => self.require_create_in_database(),
            ObjectKind::Type | ObjectKind::Domain => Ok(()),
            _ if object.member.is_some() => Ok(()),
            _ => descriptor
                .and_then(|it| it.schema())
                .map_or(Ok(()), |schema| editor.current_role().require_create(schema)),
        }
    }

    fn comment(self, object: &ObjectReference) -> SqlResult<()> {
        let (editor, name) = (self.0, object.name.name.as_str());
        match object.kind {
            ObjectKind::Role => match editor.catalog.role(name) {
                Some(role) if role.superuser => Err(SqlError::permission_denied("must be superuser")),
                Some(role) => super::role_powers::require_power_over(editor, role, "must have CREATEROLE privilege"),
                None => Ok(()),
            },
            kind if address::built_in(object).is_some() => {
                let kind = crate::command::keywords(kind).to_lowercase();
                editor.current_role().require_owner(builtin::ROOT, || format!("{kind} {name}"))
            }
            _ => self.own(object).map(drop),
        }
    }

    // ---- relations ----

    fn on_relation(self, name: &ObjectName, privileges: Privileges) -> SqlResult<Option<Table>> {
        let Some(table) = found(self.0.lookup().relation(name))? else { return Ok(None) };
        match table.row_type().filter(|_| table.kind == RelationKind::Composite) {
            Some(ty) => self.0.principal().require(&Securable::Type(ty), Privileges::USAGE)?,
            None => self.0.principal().require(&Securable::Relation(table.oid), privileges)?,
        }
        Ok(Some(table))
    }

    fn create_table(self, create: &CreateTable) -> SqlResult<()> {
        for parent in create.partition_of.iter().map(|clause| &clause.parent).chain(&create.inherits) {
            self.own_relation(parent)?;
        }
        let inherited = create.partition_of.iter().flat_map(|clause| &clause.columns);
        let check = |it: &References| {
            if may_be_self_reference(&create.name, &it.table) { Ok(()) } else { self.references(it) }
        };
        inherited.flat_map(|column| references_of_column(&column.constraints)).try_for_each(check)?;
        create.elements.iter().try_for_each(|element| match element {
            TableElement::Column(column) => references_of_column(&column.constraints).try_for_each(check),
            TableElement::Constraint(constraint) => references_of(constraint).map_or(Ok(()), check),
            TableElement::Like { table, .. } => self.on_relation(table, Privileges::SELECT).map(drop),
        })
    }

    fn alter_table(self, alter: &AlterTable) -> SqlResult<()> {
        let Some(table) = self.own_relation(&alter.name)? else { return Ok(()) };
        alter.actions.iter().try_for_each(|action| self.subcommand(&table, action))
    }

    fn subcommand(self, table: &Table, action: &AlterTableAction) -> SqlResult<()> {
        let has_foreign_keys = !table.foreign_keys.is_empty() || !table.referenced_by.is_empty();
        match action {
            AlterTableAction::AddColumn { column, .. } => {
                references_of_column(&column.constraints).try_for_each(|it| self.references(it))
            }
            AlterTableAction::AddConstraint(constraint) => {
                references_of(constraint).map_or(Ok(()), |it| self.references(it))
            }
            AlterTableAction::AttachPartition { partition: name, .. }
            | AlterTableAction::AttachIndex(name)
            | AlterTableAction::Inherit(name) => self.own_relation(name).map(drop),
            AlterTableAction::SetTriggerState { triggers: TriggerSelection::All, .. } if has_foreign_keys => {
                let message = format!("permission denied: the foreign keys of \"{}\" are system triggers", table.name);
                Err(SqlError::permission_denied(message))
            }
            _ => Ok(()),
        }
    }

    fn references(self, references: &References) -> SqlResult<()> {
        let Some(table) = found(self.0.lookup().relation(&references.table))? else { return Ok(()) };
        let columns: Vec<ColumnId> = match &references.columns[..] {
            [] => table
                .indexes
                .iter()
                .filter(|index| index.primary)
                .flat_map(|it| &it.columns)
                .map(|it| it.column)
                .collect(),
            names => {
                names.iter().filter_map(|name| table.column_named(name.as_str())).map(|column| column.id).collect()
            }
        };
        let principal = self.0.principal();
        match principal.has_on_columns(&table, &columns, Privileges::REFERENCES) {
            true => Ok(()),
            false => Err(principal.denied(&Securable::Relation(table.oid))),
        }
    }

    fn sequence_options(self, options: &[SequenceOption]) -> SqlResult<()> {
        options.iter().try_for_each(|option| match option {
            SequenceOption::OwnedBy(Some((table, _))) => self.own_relation(table).map(drop),
            _ => Ok(()),
        })
    }

    /// The tables that CASCADE reaches need the privilege too. Partitions do not.
    fn truncate(self, truncate: &Truncate) -> SqlResult<()> {
        let editor = self.0;
        let mut tables: Vec<Table> = Vec::new();
        for (name, only) in truncate.tables.iter().zip(&truncate.only) {
            editor.cx.check_cancellation()?;
            let named = self.on_relation(name, Privileges::TRUNCATE)?;
            let reached = named.iter().flat_map(|table| editor.catalog.with_descendants(table));
            tables.extend(reached.take(if *only { 1 } else { usize::MAX }).cloned());
        }
        let mut known: std::collections::BTreeSet<Oid> = tables.iter().map(|table| table.oid).collect();
        while let Some(table) = tables.pop() {
            for sequence in editor.lookup().owned_sequences(&table).iter().filter(|_| truncate.restart_identity) {
                editor.current_role().require_owner(sequence.owner, || format!("sequence {}", sequence.name))?;
            }
            let cascades = truncate.behavior == DropBehavior::Cascade;
            for child in table.referenced_by.iter().filter(|child| cascades && known.insert(**child)) {
                editor.principal().require(&Securable::Relation(*child), Privileges::TRUNCATE)?;
                tables.push(editor.table(*child));
            }
        }
        Ok(())
    }

    // ---- other objects ----

    fn require_create_in_database(self) -> SqlResult<()> {
        self.0.principal().require(&Securable::Database(self.0.database()), Privileges::CREATE)
    }

    fn create_schema(self, create: &CreateSchema) -> SqlResult<()> {
        let owner = create.owner.as_ref().map(|owner| roles::find(self.0, owner)).transpose()?;
        self.require_create_in_database()?;
        owner.map_or(Ok(()), |owner| self.0.current_role().require_member(owner.oid))
    }

    fn create_database(self, create: &CreateDatabase) -> SqlResult<()> {
        let (editor, catalog) = (self.0, &self.0.catalog);
        let option = |wanted: &str| {
            create.options.iter().find(|(name, _)| name == wanted)?.1.as_ref().map(SettingValue::to_text)
        };
        editor.current_role().require_create_db("create database")?;
        if let Some(owner) = option("owner").and_then(|name| catalog.role(&name)) {
            editor.current_role().require_member(owner.oid)?;
        }
        let template = catalog.database(option("template").as_deref().unwrap_or("template1"));
        template.map_or(Ok(()), |template| editor.current_role().require_copy(template, create.system_time.is_some()))
    }

    fn routine_options(self, options: &[RoutineOption]) -> SqlResult<()> {
        match options.iter().any(|option| matches!(option, RoutineOption::Leakproof(true))) {
            true => Err(SqlError::permission_denied("only superuser can define a leakproof function")),
            false => Ok(()),
        }
    }
}

fn references_of_column(constraints: &[ColumnConstraint]) -> impl Iterator<Item = &References> {
    constraints.iter().filter_map(|constraint| match &constraint.kind {
        ColumnConstraintKind::References(references) => Some(references),
        _ => None,
    })
}

fn references_of(constraint: &TableConstraint) -> Option<&References> {
    match &constraint.kind {
        TableConstraintKind::ForeignKey { references, .. } => Some(references),
        _ => None,
    }
}
