//! Column definitions: types, defaults, serial and identity columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{
    ColumnDescriptor, ColumnId, DependencyKind, Descriptor, Identity, ObjectId, OnCommit, Persistence, RelationKind,
    StoredExpr, SystemColumn, TableDescriptor, TypeDefinition,
};
use keyspace::TableId;
use planner::plan::Plan;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    self, ColumnConstraint, ColumnConstraintKind, ColumnDefinition, ColumnHint, ExprKind, Name, SequenceOption,
    SourceExpr, TypeName,
};
use types::{Collation, Definitions, Oid, SqlType, TypeCategory};

use crate::editor::creation::Destination;
use crate::editor::{creation, rewrites};
use crate::relation::sequences::SequenceSpec;
use crate::relation::{sequences, whole_row};
use crate::{Editor, names, options};

/// The limit includes dropped columns.
const COLUMNS_MAX: usize = 1600;

/// A column's type as it was declared.
#[derive(Clone, Copy)]
pub struct ColumnType {
    /// Can be a domain.
    pub declared: SqlType,
    pub collation: Option<Oid>,
    /// See [`ColumnDescriptor::dimensions`].
    dimensions: Option<i32>,
}

impl ColumnType {
    pub fn bind(editor: &Editor<'_>, ty: &TypeName, collation: Option<&[Name]>, column: &str) -> SqlResult<ColumnType> {
        if ty.setof {
            let message = format!("column \"{column}\" cannot be declared SETOF");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        let declared = check_storable(editor, editor.binder().bind_type(ty)?, column)?;
        let scalar = declared.element().unwrap_or(declared);
        let of_domain = || editor.catalog.domain_chain(scalar.oid).find_map(|(_, domain)| domain.collation);
        let collation = editor.binder().bind_collation(declared, collation)?.or_else(of_domain);
        Ok(ColumnType { declared, collation, dimensions: i32::try_from(ty.dimensions).ok().filter(|count| *count > 1) })
    }

    pub fn of(column: &ColumnDescriptor) -> ColumnType {
        ColumnType { declared: column.declared_type(), collation: column.collation, dimensions: column.dimensions }
    }

    /// The type of a column that stores a column of a query's result.
    pub fn of_output(editor: &Editor<'_>, query: &Plan, column: usize) -> ColumnType {
        let field = &query.result_fields()[column];
        let declared = match field.ty {
            SqlType::UNKNOWN => SqlType::TEXT,
            // The modifier of `record` is valid only in this process.
            ty if ty.record_columns().is_some() => ty.base(),
            _ => planner::bind::declared_output_type(&editor.catalog, query, column),
        };
        let collation = Some(field.ty.collation).filter(|collation| !collation.is_default());
        ColumnType { declared, collation: collation.map(Collation::oid), dimensions: None }
    }

    /// Fails for the output of a query whose collations conflict.
    pub fn check_collation(self, column: &str) -> SqlResult<()> {
        match self.collation == Some(Collation::CONFLICT.oid()) {
            true => Err(functions::indeterminate_collation(&format!("column \"{column}\""))),
            false => Ok(()),
        }
    }

    /// Fails unless this is the type of the column with which a definition is merged. The error calls that `subject`.
    pub fn check_merge(self, editor: &Editor<'_>, column: &ColumnDescriptor, subject: &str) -> SqlResult<()> {
        let (known, name) = (column.declared_type(), &column.name);
        if known.oid != self.declared.oid || column.domain.is_none() && known.typmod != self.declared.typmod {
            let [first, second] =
                [known, self.declared].map(|ty| editor.lookup().definitions().format_type(ty.oid, Some(ty.typmod)));
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("{subject} \"{name}\" has a type conflict"),
            )
            .with_detail(format!("{first} versus {second}")));
        }
        if column.collation != self.collation {
            return Err(SqlError::new(
                sqlstate::COLLATION_MISMATCH,
                format!("{subject} \"{name}\" has a collation conflict"),
            ));
        }
        Ok(())
    }

    pub fn assign_to(self, editor: &Editor<'_>, column: &mut ColumnDescriptor) {
        let base = editor.lookup().definitions().erase_domain(self.declared);
        let default = editor.binder().default_collation(base);
        column.ty = base.with_collation(self.collation.map_or(default, Collation::from_oid));
        column.domain = (base.oid != self.declared.oid).then_some(self.declared.oid);
        (column.collation, column.dimensions) = (self.collation, self.dimensions);
    }
}

/// Fails with 42P16 for a pseudo-type.
pub fn check_storable(editor: &Editor<'_>, ty: SqlType, column: &str) -> SqlResult<SqlType> {
    if ty.category() == TypeCategory::Pseudo || ty == SqlType::UNKNOWN {
        let message = format!("column \"{column}\" has pseudo-type {}", editor.lookup().type_name(ty.oid));
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(ty)
}

/// Adds a column with its default, and with the sequence of a serial or identity column. Its generation expression and
/// its other constraints are added later, because they can refer to columns that follow.
pub async fn add(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    definition: &ColumnDefinition,
) -> SqlResult<ColumnId> {
    let (name, collation) = (definition.name.as_str(), definition.collation.as_deref());
    let serial = serial_type(&definition.ty);
    let ty = match serial {
        Some(declared) => {
            ColumnType { declared, collation: editor.binder().bind_collation(declared, collation)?, dimensions: None }
        }
        None => ColumnType::bind(editor, &definition.ty, collation, name)?,
    };
    let id = define(editor, table, name, ty)?;
    if let Some(storage) = &definition.storage {
        options::column::apply(editor, column_mut(table, id), &ColumnHint::Storage(storage.clone()))?;
    }
    if let Some(method) = &definition.compression {
        options::column::apply(editor, column_mut(table, id), &ColumnHint::Compression(method.clone()))?;
    }
    check_compatible(table, name, serial.is_some(), &definition.constraints)?;
    if serial.is_some() {
        own_sequence(editor, table, id, &[], None).await?;
    }
    apply_constraints(editor, table, id, &definition.constraints).await?;
    Ok(id)
}

/// Appends a nullable column without a default. A new table may also define a column that it has inherited.
pub fn define(editor: &Editor<'_>, table: &mut TableDescriptor, name: &str, ty: ColumnType) -> SqlResult<ColumnId> {
    if let Some(column) = table.columns.iter_mut().find(|column| column.inherited && column.name == name) {
        editor
            .notices()
            .notice(sqlstate::SUCCESSFUL_COMPLETION, format!("merging column \"{name}\" with inherited definition"));
        column.inherited = false;
        return ty.check_merge(editor, column, "column").map(|()| column.id);
    }
    check_name(table, name)?;
    if table.columns.iter().filter(|column| !column.hidden).count() >= COLUMNS_MAX {
        let message = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    check_not_recursive(editor, table, ty.declared)?;
    let column = table.add_column(name, ty.declared);
    ty.assign_to(editor, column);
    Ok(column.id)
}

/// Fails if `ty` contains the row type of `table` at any depth.
pub fn check_not_recursive(editor: &Editor<'_>, table: &TableDescriptor, ty: SqlType) -> SqlResult<()> {
    let mut pending: Vec<ObjectId> = ObjectId::of_type(ty.oid).into_iter().collect();
    let mut seen = BTreeSet::new();
    while let Some(object) = pending.pop() {
        let members: Vec<Oid> = match editor.descriptor(object.descriptor()).filter(|_| seen.insert(object)) {
            Some(Descriptor::Relation(relation)) if relation.oid == table.oid => {
                let message = format!("composite type {} cannot be made a member of itself", table.name);
                return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
            }
            Some(Descriptor::Relation(relation)) => relation.visible_columns().map(|column| column.ty.oid).collect(),
            Some(Descriptor::Type(ty)) => match &ty.kind {
                TypeDefinition::Domain(domain) => vec![domain.base.oid],
                TypeDefinition::Range(range) => vec![range.subtype],
                TypeDefinition::Enum(_) | TypeDefinition::Shell => Vec::new(),
            },
            _ => Vec::new(),
        };
        pending.extend(members.into_iter().filter_map(ObjectId::of_type));
    }
    Ok(())
}

/// The column with this name, or 42703.
pub fn named<'t>(table: &'t TableDescriptor, name: &str) -> SqlResult<&'t ColumnDescriptor> {
    table.column_named(name).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{name}\" of relation \"{}\" does not exist", table.name),
        )
    })
}

pub fn check_not_taken(table: &TableDescriptor, name: &str) -> SqlResult<()> {
    match table.column_named(name) {
        Some(_) => Err(SqlError::new(
            sqlstate::DUPLICATE_COLUMN,
            format!("column \"{name}\" of relation \"{}\" already exists", table.name),
        )),
        None => Ok(()),
    }
}

pub fn check_name(table: &TableDescriptor, name: &str) -> SqlResult<()> {
    if table.column_named(name).is_some() {
        let message = format!("column \"{name}\" specified more than once");
        return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
    }
    if SystemColumn::named(name).is_some() && (table.is_table() || table.stores_rows()) {
        let message = format!("column name \"{name}\" conflicts with a system column name");
        return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
    }
    Ok(())
}

/// Maps the columns of `source` to those of `target` with the same names, all of which must exist.
pub fn by_name(source: &TableDescriptor, target: &TableDescriptor) -> impl Fn(ColumnId) -> ColumnId + use<> {
    let ids: BTreeMap<&str, ColumnId> =
        target.visible_columns().map(|column| (column.name.as_str(), column.id)).collect();
    let pairs = source.visible_columns().filter_map(|column| Some((column.id, *ids.get(column.name.as_str())?)));
    let pairs: BTreeMap<ColumnId, ColumnId> = pairs.collect();
    move |id| pairs.get(&id).copied().unwrap_or(id)
}

/// Rejects constraints that contradict each other. A serial column has an implicit default and NOT NULL.
fn check_compatible(
    table: &TableDescriptor,
    column: &str,
    is_serial: bool,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    use ColumnConstraintKind as Kind;
    let count = |matches: fn(&Kind) -> bool| constraints.iter().filter(|it| matches(&it.kind)).count();
    let defaults = count(|kind| matches!(kind, Kind::Default(_))) + usize::from(is_serial);
    let identities = count(|kind| matches!(kind, Kind::Identity { .. }));
    let generated = count(|kind| matches!(kind, Kind::Generated { .. }));
    let not_null = count(|kind| matches!(kind, Kind::NotNull { .. })) + identities + usize::from(is_serial);
    let conflicts = [
        (not_null > 0 && count(|kind| matches!(kind, Kind::Null)) > 0, "conflicting NULL/NOT NULL declarations"),
        (defaults > 1, "multiple default values specified"),
        (identities > 1, "multiple identity specifications"),
        (generated > 1, "multiple generation clauses specified"),
        (defaults > 0 && identities > 0, "both default and identity specified"),
        (defaults > 0 && generated > 0, "both default and generation expression specified"),
        (identities > 0 && generated > 0, "both identity and generation expression specified"),
    ];
    match conflicts.into_iter().find(|(applies, _)| *applies) {
        Some((_, what)) => Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("{what} for column \"{column}\" of table \"{}\"", table.name),
        )),
        None => Ok(()),
    }
}

/// Applies NOT NULL, DEFAULT and identity.
pub async fn apply_constraints(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    for constraint in constraints {
        match &constraint.kind {
            ColumnConstraintKind::NotNull { no_inherit: false } => column_mut(table, id).not_null = true,
            ColumnConstraintKind::Default(default) => {
                let catalog = editor.catalog.clone();
                if catalog.table(table.oid).is_none() {
                    editor.catalog.put_own(stand_in(table));
                }
                let result = set_default(editor, column_mut(table, id), default);
                editor.catalog = catalog;
                result?;
            }
            ColumnConstraintKind::Identity { always, options } => {
                own_sequence(editor, table, id, options, Some(identity(*always))).await?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// A relation with the name and OID of a table that is not saved yet, so that a `regclass` literal can name the table. It is
/// a sequence because a sequence has no row type, and the table's row type is still incomplete.
pub(super) fn stand_in(table: &TableDescriptor) -> Descriptor {
    let kind = RelationKind::Sequence(SequenceSpec::new(SqlType::INT8).into_descriptor(TableId(0)));
    Descriptor::Relation(Arc::new(TableDescriptor::empty(table.oid, table.database, table.schema, &table.name, kind)))
}

pub fn identity(always: bool) -> Identity {
    if always { Identity::Always } else { Identity::ByDefault }
}

pub fn set_default(editor: &Editor<'_>, column: &mut ColumnDescriptor, default: &SourceExpr) -> SqlResult<()> {
    // As in PostgreSQL, DEFAULT NULL is stored where it overrides the default of a domain, or is cast to a modifier.
    let has_modifier = column.ty.typmod >= 0 && column.ty.oid != types::SqlType::INTERVAL.oid;
    let is_redundant = matches!(default.expr.kind, ExprKind::Null) && column.domain.is_none() && !has_modifier;
    let bound = editor.binder().bind_default(default, &column.name, column.declared_type())?;
    column.default = (!is_redundant).then(|| StoredExpr::new(bound));
    Ok(())
}

/// Creates a sequence that the column owns, and makes `nextval` of it the column's default.
pub async fn own_sequence(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    options: &[SequenceOption],
    identity: Option<Identity>,
) -> SqlResult<()> {
    let column = table.column(id).expect("the column is one of the table's");
    let ty = column.declared_type();
    check_identity_type(ty)?;
    if options.iter().any(|option| matches!(option, SequenceOption::As(_))) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    let written = options.iter().find_map(|option| match option {
        SequenceOption::SequenceName(name) => Some(name),
        _ => None,
    });
    if let Some(name) = written
        && let Some(schema) = editor.lookup().qualifier(name)?
        && editor.lookup().schema_named(schema)? != table.schema
    {
        // PostgreSQL looks for the table in the sequence's schema.
        let message = format!("relation \"{schema}.{}\" does not exist", table.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message)
            .with_hint("The sequence of an identity column must be in the schema of its table."));
    }
    let chosen =
        || names::choose_relation(&editor.catalog, table.schema, &table.name, Some(&column.name), "seq", |_| false);
    let name = written.map_or_else(chosen, |name| name.name.text.clone());
    let spec = SequenceSpec::new(ty).with(editor, options)?;
    let mut descriptor = sequences::allocate(editor, spec).await?;
    descriptor.owned_by = Some((table.oid, id));
    let persistence = match table.is_temporary() {
        true => Persistence::Temporary(OnCommit::PreserveRows),
        false => sequences::persistence(options).unwrap_or(table.persistence),
    };
    let destination = Destination { schema: table.schema, persistence };
    let relation = creation::new_relation(editor, &destination, &name, RelationKind::Sequence(descriptor)).await?;
    let sequence = sequences::save(editor, TableDescriptor { owner: table.owner, ..relation });
    let column = column_mut(table, id);
    (column.identity, column.not_null) = (identity, true);
    column.default = Some(StoredExpr::next_value(sequence.oid, ty));
    Ok(())
}

pub fn column_mut(table: &mut TableDescriptor, id: ColumnId) -> &mut ColumnDescriptor {
    table.columns.iter_mut().find(|column| column.id == id).expect("the column is one of the table's")
}

/// The integer type that `serial`, `smallserial` or `bigserial` stands for.
fn serial_type(ty: &ast::TypeName) -> Option<SqlType> {
    let [name] = &ty.names[..] else { return None };
    if ty.dimensions > 0 || ty.setof {
        return None;
    }
    Some(match name.as_str() {
        "smallserial" | "serial2" => SqlType::INT2,
        "serial" | "serial4" => SqlType::INT4,
        "bigserial" | "serial8" => SqlType::INT8,
        _ => return None,
    })
}

pub fn check_identity_type(ty: SqlType) -> SqlResult<()> {
    match ty {
        SqlType::INT2 | SqlType::INT4 | SqlType::INT8 => Ok(()),
        _ => Err(SqlError::invalid_parameter("identity column type must be smallint, integer, or bigint")),
    }
}

/// Fails if a view, trigger, function or generated column uses the column. As in PostgreSQL, those are not bound again, except
/// the views and policies of ALTER TABLE CONCURRENTLY.
pub fn check_unused(editor: &Editor<'_>, table: &TableDescriptor, column: &ColumnDescriptor) -> SqlResult<()> {
    for edge in editor.catalog.dependents(ObjectId::Column { table: table.oid, column: column.id }) {
        if editor.online.is_some() && rewrites::is_bound_again(&editor.catalog, edge.dependent) {
            continue;
        }
        let depends = |prefix: &str| {
            format!("{prefix}{} depends on column \"{}\"", editor.lookup().describe(edge.dependent), column.name)
        };
        let (user, detail) = match edge.dependent {
            ObjectId::Relation(_) if edge.kind == DependencyKind::Normal => {
                ("by a view or rule", depends("rule _RETURN on "))
            }
            ObjectId::Trigger { trigger, .. } if names_column(editor, table, trigger, column.id) => {
                ("in a trigger definition", depends(""))
            }
            ObjectId::Policy { .. } => ("in a policy definition", depends("")),
            ObjectId::PublicationMember { .. } => ("by a publication WHERE clause", depends("")),
            ObjectId::Routine(_) => ("by a function or procedure", depends("")),
            ObjectId::Column { column: generated, .. } => {
                let generated = table.column(generated).map_or("", |generated| &generated.name);
                (
                    "by a generated column",
                    format!("Column \"{}\" is used by generated column \"{generated}\".", column.name),
                )
            }
            _ => continue,
        };
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot alter type of a column used {user}"),
        )
        .with_detail(detail));
    }
    Ok(())
}

/// False if the trigger uses the column only as a part of the whole row.
fn names_column(editor: &Editor<'_>, table: &TableDescriptor, trigger: Oid, column: ColumnId) -> bool {
    table.triggers.iter().filter(|it| it.oid == trigger).any(|it| {
        it.columns.contains(&column)
            || it.condition.iter().any(|when| whole_row::names_column(&editor.catalog, table, when, column))
    })
}
