//! ALTER TABLE … ALTER COLUMN.

use expr::casts::CastContext;
use expr::resolve::can_coerce;
use expr::{SqlType, types};

use crate::ddl::Editor;
use crate::ddl::options;
use crate::ddl::sequence;
use crate::ddl::table::alter::Alteration;
use crate::ddl::table::columns;
use crate::ddl::table::constraints;
use crate::ddl::view::create as view;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::quote::quote_ident;
use catalog::{ColumnDescriptor, ColumnId, Identity, SystemColumn, TableDescriptor};
use syntax::ast::{self, ColumnChange, ExprKind, Name, SequenceOption, SourceExpr};

pub async fn apply(
    alteration: &mut Alteration,
    editor: &mut Editor<'_>,
    name: &Name,
    change: &ColumnChange,
) -> SqlResult<()> {
    let mut table = alteration.table(editor);
    let Some(column) = table.column_named(&name.text).cloned() else {
        if SystemColumn::named(name.as_str()).is_some() {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("cannot alter system column \"{name}\""),
            ));
        }
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
    };
    let id = column.id;
    let is_identity = || {
        SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("column \"{name}\" of relation \"{}\" is an identity column", table.name),
        )
    };
    match change {
        ColumnChange::SetDefault(_) | ColumnChange::DropDefault if column.identity.is_some() => {
            return Err(is_identity());
        }
        ColumnChange::SetDefault(default) => columns::set_default(editor, &mut table, id, default)?,
        ColumnChange::DropDefault => clear_default(&mut table, id),
        ColumnChange::SetNotNull => {
            if !column.not_null {
                columns::column_mut(&mut table, id).not_null = true;
                alteration.check_not_null(id);
            }
        }
        ColumnChange::DropNotNull if column.identity.is_some() => return Err(is_identity()),
        ColumnChange::DropNotNull => drop_not_null(&mut table, id)?,
        ColumnChange::SetType { ty, collation, using } => {
            let to = columns::bind_type(editor, ty, &name.text)?;
            columns::column_mut(&mut table, id).collation = columns::check_collation(to, collation.as_deref())?;
            if column.identity.is_some() {
                retype_identity(editor, &table, id, ty, to).await?;
            }
            set_type(alteration, editor, &mut table, id, to, using.as_ref())?;
        }
        ColumnChange::AddIdentity { always, options } => {
            columns::check_identity_type(column.ty)?;
            if column.identity.is_some() {
                let message = format!("column \"{name}\" of relation \"{}\" is already an identity column", table.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            if column.default.is_some() {
                let message = format!("column \"{name}\" of relation \"{}\" already has a default value", table.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            if !column.not_null {
                let message = format!(
                    "column \"{name}\" of relation \"{}\" must be declared NOT NULL before identity can be added",
                    table.name
                );
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            let identity = if *always { Identity::Always } else { Identity::ByDefault };
            columns::own_sequence(editor, &mut table, id, options, Some(identity)).await?;
        }
        ColumnChange::SetIdentity { always, options } => {
            if column.identity.is_none() {
                return Err(not_identity(&table, &name.text));
            }
            if let Some(always) = always {
                let identity = if *always { Identity::Always } else { Identity::ByDefault };
                columns::column_mut(&mut table, id).identity = Some(identity);
            }
            if options.iter().any(|option| matches!(option, SequenceOption::As(_) | SequenceOption::OwnedBy(_))) {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "this sequence option is not supported here"));
            }
            if !options.is_empty()
                && let Some(sequence) = sequence::of_identity(editor, table.oid, id)
            {
                sequence::change(editor, &sequence, options).await?;
            }
        }
        ColumnChange::DropIdentity { if_exists } => {
            if column.identity.is_none() {
                let error = not_identity(&table, &name.text);
                if !*if_exists {
                    return Err(error);
                }
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.0.message));
                return Ok(());
            }
            clear_default(&mut table, id);
            columns::column_mut(&mut table, id).identity = None;
            if let Some(sequence) = sequence::of_identity(editor, table.oid, id) {
                let object = crate::ddl::object::dependencies::Object::Relation(sequence.oid);
                editor.save_table(table.clone());
                crate::ddl::object::drop::drop_all(editor, &[object], ast::DropBehavior::Restrict)?;
            }
        }
        ColumnChange::DropExpression { if_exists } => {
            let message = format!("column \"{name}\" of relation \"{}\" is not a stored generated column", table.name);
            if !*if_exists {
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            editor.notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
        }
        ColumnChange::Hint(hint) => options::check_column_hint(hint)?,
    }
    editor.save_table(table);
    Ok(())
}

fn not_identity(table: &TableDescriptor, name: &str) -> SqlError {
    SqlError::new(
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("column \"{name}\" of relation \"{}\" is not an identity column", table.name),
    )
}

fn clear_default(table: &mut TableDescriptor, id: ColumnId) {
    let column = columns::column_mut(table, id);
    column.default = None;
    column.default_uses = Vec::new();
}

fn drop_not_null(table: &mut TableDescriptor, id: ColumnId) -> SqlResult<()> {
    let in_key = table.indexes.iter().any(|index| index.primary && index.columns.iter().any(|key| key.column == id));
    let mut replica_index = table.indexes.iter().filter(|index| Some(index.oid) == table.replica_index);
    let in_replica_index = replica_index.any(|index| index.columns.iter().any(|key| key.column == id));
    let column = columns::column_mut(table, id);
    if in_replica_index && !in_key {
        let message = format!("column \"{}\" is in index used as replica identity", column.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    if in_key {
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("column \"{}\" is in a primary key", column.name),
        ));
    }
    column.not_null = false;
    Ok(())
}

/// The sequence of an identity column has the column's type.
async fn retype_identity(
    editor: &mut Editor<'_>,
    table: &TableDescriptor,
    id: ColumnId,
    written: &ast::TypeName,
    to: SqlType,
) -> SqlResult<()> {
    columns::check_identity_type(to)?;
    let Some(sequence) = sequence::of_identity(editor, table.oid, id) else { return Ok(()) };
    sequence::change(editor, &sequence, &[SequenceOption::As(written.clone())]).await
}

fn set_type(
    alteration: &mut Alteration,
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    id: ColumnId,
    to: SqlType,
    using: Option<&SourceExpr>,
) -> SqlResult<()> {
    let column = table.column(id).expect("the column is one of the table's").clone();
    let (from, name) = (column.ty, &column.name);
    let original = alteration.original().clone();
    if original.column(id).is_some_and(|original| original.ty != from) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot alter type of column \"{name}\" twice"),
        ));
    }
    if from == to && using.is_none() {
        return Ok(());
    }
    let source = using.map_or_else(|| quote_ident(name), |using| using.text.clone());
    let own = planner::bind::type_of(&editor.bind_over(&original, &source, None)?);
    if own != SqlType::UNKNOWN && !can_coerce(own.oid, to.oid, CastContext::Assignment) {
        return Err(not_castable(name, to, using.is_some()));
    }
    view::check_type_is_free(editor, &original, &column)?;
    let default = converted_default(editor, &column, to)?;
    if table.indexes.iter().flat_map(|index| &index.columns).any(|key| key.column == id) {
        constraints::check_indexable(to)?;
    }
    let rewrites = using.is_some() || !keeps_values(from, to);
    let changed = columns::column_mut(table, id);
    (changed.ty, changed.default) = (to, default);
    alteration.retyped(id);
    if rewrites {
        changed.missing = None;
        alteration.set_value(id, editor.bind_over(&original, &source, Some(to))?);
    }
    Ok(())
}

fn not_castable(column: &str, to: SqlType, has_using: bool) -> SqlError {
    let ty = types::format_type(to.oid, None);
    if has_using {
        let message =
            format!("result of USING clause for column \"{column}\" cannot be cast automatically to type {ty}");
        return SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
            .with_hint("You might need to add an explicit cast.");
    }
    SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("column \"{column}\" cannot be cast automatically to type {ty}"))
        .with_hint(format!("You might need to specify \"USING {}::{to}\".", quote_ident(column)))
}

/// The column's default for its new type. A quoted literal keeps the old type, and is cast from there.
fn converted_default(editor: &Editor<'_>, column: &ColumnDescriptor, to: SqlType) -> SqlResult<Option<String>> {
    let Some(mut default) = column.default.clone() else { return Ok(None) };
    if column.ty.oid != to.oid && matches!(syntax::parse_expression(&default)?.kind, ExprKind::Text(_)) {
        default = format!("{default}::{}", types::format_type(column.ty.oid, Some(-1)));
    }
    let converted = ColumnDescriptor { ty: to, default: Some(default), ..column.clone() };
    if editor.bind_default(&converted).is_err() {
        let ty = types::format_type(to.oid, None);
        let message = format!("default for column \"{}\" cannot be cast automatically to type {ty}", column.name);
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    Ok(converted.default)
}

/// Every value of the old type is stored as the same value of the new one is.
fn keeps_values(from: SqlType, to: SqlType) -> bool {
    let is_text = |ty: SqlType| matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR);
    is_text(from) && is_text(to) && (to.typmod < 0 || (from.typmod >= 0 && to.typmod >= from.typmod))
}
