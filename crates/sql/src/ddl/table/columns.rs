//! Columns: types, serial, identity, defaults.

use expr::{Oid, SqlType, TypeCategory, types};

use crate::ddl::Editor;
use crate::ddl::names;
use crate::ddl::sequence::{self, SequenceSpec};
use crate::ddl::text;
use crate::ddl::time_literals;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{
    Catalog, ColumnDescriptor, ColumnId, DescriptorKind, Identity, RelationKind, SystemColumn, TableDescriptor,
};
use syntax::ast::{self, ColumnConstraintKind, ColumnDefinition, ExprKind, SequenceOption, SourceExpr};

/// Columns of a table, dropped ones included.
const COLUMNS_MAX: usize = 1600;

/// Adds the column of a definition, with its default but without its keys, checks and references. A serial or identity
/// column brings its sequence along.
pub async fn add(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    definition: &ColumnDefinition,
) -> SqlResult<ColumnId> {
    let name = &definition.name.text;
    let serial = serial_type(&definition.ty);
    let ty = match serial {
        Some(ty) => ty,
        None => bind_type(editor, &definition.ty, name)?,
    };
    let id = define(table, name, ty)?;
    column_mut(table, id).collation = check_collation(ty, definition.collation.as_deref())?;
    let mut nullability = Nullability::default();
    if serial.is_some() {
        own_sequence(editor, table, id, &[], None).await?;
        nullability.not_null = true;
    }
    for constraint in &definition.constraints {
        apply(editor, table, id, &constraint.kind, &mut nullability).await?;
    }
    column_mut(table, id).not_null |= nullability.not_null;
    Ok(id)
}

/// Appends a nullable column without a default.
pub fn define(table: &mut TableDescriptor, name: &str, ty: SqlType) -> SqlResult<ColumnId> {
    check_name(table, name)?;
    if table.columns.iter().filter(|column| !column.hidden).count() >= COLUMNS_MAX {
        return Err(SqlError::new(
            sqlstate::TOO_MANY_COLUMNS,
            format!("tables can have at most {COLUMNS_MAX} columns"),
        ));
    }
    Ok(table.add_column(name, ty).id)
}

pub fn check_name(table: &TableDescriptor, name: &str) -> SqlResult<()> {
    if table.column_named(name).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
    }
    if SystemColumn::named(name).is_some() {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_COLUMN,
            format!("column name \"{name}\" conflicts with a system column name"),
        ));
    }
    Ok(())
}

pub fn column_mut(table: &mut TableDescriptor, id: ColumnId) -> &mut ColumnDescriptor {
    table.columns.iter_mut().find(|column| column.id == id).expect("the column is one of the table's")
}

/// `serial` and its sisters, which are no types.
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

pub fn bind_type(editor: &Editor<'_>, ty: &ast::TypeName, column: &str) -> SqlResult<SqlType> {
    check_storable(editor.bind_type(ty)?, column)
}

/// 42P16 for a pseudo-type.
pub fn check_storable(bound: SqlType, column: &str) -> SqlResult<SqlType> {
    let category = bound.entry().map_or(TypeCategory::User, |entry| entry.category);
    if category == TypeCategory::Pseudo || bound == SqlType::UNKNOWN {
        let name = types::format_type(bound.oid, None);
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("column \"{column}\" has pseudo-type {name}"),
        ));
    }
    Ok(bound)
}

/// Text is compared byte by byte: the collations that do so are the ones there are. Returns the OID in `pg_collation`, or
/// `None` for the default.
pub fn check_collation(ty: SqlType, collation: Option<&[ast::Name]>) -> SqlResult<Option<Oid>> {
    let Some([.., name]) = collation else { return Ok(None) };
    let is_collatable = ty.entry().is_some_and(|entry| entry.collation != Oid(0));
    if !is_collatable {
        let ty = types::format_type(ty.oid, None);
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("collations are not supported by type {ty}")));
    }
    match name.as_str() {
        "default" => Ok(None),
        "C" => Ok(Some(Oid(950))),
        "POSIX" => Ok(Some(Oid(951))),
        "ucs_basic" => Ok(Some(Oid(12_340))),
        "C.UTF-8" | "C.utf8" => Ok(Some(Oid(12_341))),
        other if is_locale(other) => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("collation \"{other}\" is not supported"))
                .with_hint("Use \"C\", which is also the default."))
        }
        other => Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("collation \"{other}\" for encoding \"UTF8\" does not exist"),
        )),
    }
}

/// True for the names that PostgreSQL takes from the operating system and from ICU: `en_US.utf8`, `de-x-icu`.
fn is_locale(name: &str) -> bool {
    name.ends_with("-x-icu")
        || matches!(name.as_bytes(), [b'a'..=b'z', b'a'..=b'z', b'_', b'A'..=b'Z', b'A'..=b'Z', ..])
}

/// What a column's constraints say of NULL: they must not contradict each other.
#[derive(Default)]
struct Nullability {
    not_null: bool,
    null: bool,
}

async fn apply(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    constraint: &ColumnConstraintKind,
    nullability: &mut Nullability,
) -> SqlResult<()> {
    let (name, table_name) = (column_mut(table, id).name.clone(), table.name.clone());
    let of = |what: &str| format!("{what} for column \"{name}\" of table \"{table_name}\"");
    match constraint {
        ColumnConstraintKind::NotNull => nullability.not_null = true,
        ColumnConstraintKind::Null => nullability.null = true,
        ColumnConstraintKind::Default(expr) => {
            let column = table.column(id).expect("it was just added");
            if column.identity.is_some() {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, of("both default and identity specified")));
            }
            if column.default.is_some() {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, of("multiple default values specified")));
            }
            set_default(editor, table, id, expr)?;
        }
        ColumnConstraintKind::GeneratedStored(_) => return Err(SqlError::not_supported("a generated column")),
        ColumnConstraintKind::Identity { always, options } => {
            let column = table.column(id).expect("it was just added");
            if column.identity.is_some() {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, of("multiple identity specifications")));
            }
            if column.default.is_some() {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, of("both default and identity specified")));
            }
            let identity = if *always { Identity::Always } else { Identity::ByDefault };
            own_sequence(editor, table, id, options, Some(identity)).await?;
            nullability.not_null = true;
        }
        ColumnConstraintKind::Check { .. }
        | ColumnConstraintKind::PrimaryKey { .. }
        | ColumnConstraintKind::Unique { .. }
        | ColumnConstraintKind::References(_) => {}
    }
    if nullability.null && nullability.not_null {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, of("conflicting NULL/NOT NULL declarations")));
    }
    Ok(())
}

pub fn check_identity_type(ty: SqlType) -> SqlResult<()> {
    match ty {
        SqlType::INT2 | SqlType::INT4 | SqlType::INT8 => Ok(()),
        _ => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "identity column type must be smallint, integer, or bigint",
        )),
    }
}

/// Gives the column a sequence that it owns, and the default that draws from it.
pub async fn own_sequence(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    options: &[SequenceOption],
    identity: Option<Identity>,
) -> SqlResult<()> {
    let column = table.column(id).expect("the column is one of the table's");
    let (column_name, ty) = (column.name.clone(), column.ty);
    check_identity_type(ty)?;
    if options.iter().any(|option| matches!(option, SequenceOption::As(_))) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
    }
    let named = options.iter().find_map(|option| match option {
        SequenceOption::SequenceName(name) => Some(name.name.text.clone()),
        _ => None,
    });
    let name = match named {
        Some(name) => {
            editor.check_free(table.schema, &name)?;
            name
        }
        None => {
            names::choose_relation(&editor.catalog, table.schema, &table.name, Some(&column_name), "seq", |_| false)
        }
    };
    let mut descriptor = SequenceSpec::new(ty).with(editor, options)?.into_descriptor(editor.storage().await?);
    descriptor.owned_by = Some((table.oid, id));
    let oid = editor.oid().await?;
    let mut relation =
        TableDescriptor::empty(oid, table.database, table.schema, &name, RelationKind::Sequence(descriptor));
    relation.owner = table.owner;
    sequence::save(editor, relation);
    let column = column_mut(table, id);
    column.identity = identity;
    column.default = Some(nextval(oid));
    // An identity's sequence goes with its column, whatever happens; a default can be changed.
    column.default_uses = if identity.is_some() { Vec::new() } else { vec![oid] };
    Ok(())
}

/// The table and column of which `relation` is the identity sequence.
pub fn identity_owner(catalog: &Catalog, relation: &TableDescriptor) -> Option<(Oid, ColumnId)> {
    let RelationKind::Sequence(sequence) = &relation.kind else { return None };
    sequence.owned_by.filter(|(table, column)| {
        let column = catalog.table(*table).and_then(|table| table.column(*column));
        column.is_some_and(|column| column.identity.is_some() && column.default == Some(nextval(relation.oid)))
    })
}

/// The text of a default that draws from a sequence: by OID, so that a new name of the sequence changes nothing.
fn nextval(sequence: Oid) -> String {
    format!("nextval('{sequence}'::regclass)")
}

pub fn set_default(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    default: &SourceExpr,
) -> SqlResult<()> {
    let column = table.column(id).expect("the column is one of the table's");
    let sequence = match drawn_sequence(&default.expr) {
        Some(text) => Some(sequence::by_text(editor, text)?),
        None => None,
    };
    let written = ColumnDescriptor { default: Some(default.text.clone()), ..column.clone() };
    let source = time_literals::freeze_expression(editor, &default.text, &editor.bind_default(&written)?)?;
    let is_null = matches!(default.expr.kind, ExprKind::Null);
    let (stored, uses) = match sequence {
        Some(sequence) => (Some(nextval(sequence)), vec![sequence]),
        None if is_null => (None, Vec::new()),
        None => with_sequence_oids(editor, &source).map(|(text, uses)| (Some(text), uses))?,
    };
    uses.iter().for_each(|sequence| editor.rely_on((DescriptorKind::Relation, *sequence)));
    let column = column_mut(table, id);
    (column.default, column.default_uses) = (stored, uses);
    Ok(())
}

/// The text of an expression with OIDs in place of the names of sequences, and those OIDs.
fn with_sequence_oids(editor: &Editor<'_>, source: &str) -> SqlResult<(String, Vec<Oid>)> {
    let (mut uses, mut missing) = (Vec::new(), None);
    let changed = text::change_relation_literals(source, |name| {
        let Some(relation) = editor.find_literal(name) else {
            missing = Some(name.to_owned());
            return None;
        };
        let oid = matches!(relation.kind, RelationKind::Sequence(_)).then_some(relation.oid)?;
        uses.push(oid);
        Some(oid.to_string())
    })?;
    if let Some(name) = missing {
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist")));
    }
    uses.sort_unstable();
    uses.dedup();
    Ok((changed, uses))
}

/// The name in `nextval('name')` and `nextval('name'::regclass)`.
fn drawn_sequence(expr: &ast::Expr) -> Option<&str> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    let [.., function] = &call.name[..] else { return None };
    let [arg] = &call.args[..] else { return None };
    if function.as_str() != "nextval" {
        return None;
    }
    match &arg.kind {
        ExprKind::Text(text) => Some(text),
        ExprKind::Cast(inner, _) => match &inner.kind {
            ExprKind::Text(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}
