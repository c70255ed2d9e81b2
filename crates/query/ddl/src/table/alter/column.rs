//! ADD COLUMN, DROP COLUMN and ALTER COLUMN.

use catalog::{ColumnDescriptor, ColumnId, ObjectId, StoredExpr, SystemColumn, Table, TableDescriptor, Volatility};
use functions::Expr;
use planner::bind;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnChange, ColumnDefinition, DropBehavior, Name, SequenceOption};
use types::{Datum, Oid, SqlType};

use crate::editor::lookup;
use crate::relation::columns::ColumnType;
use crate::relation::{columns, generated, inheritance, not_null, partitions, row_type, whole_row};
use crate::removal::cascade;
use crate::table::alter::alteration::{Alteration, Scope};
use crate::user_type::composite;
use crate::{Editor, options, sequence};

impl Alteration {
    /// Returns the column's default.
    pub(super) async fn add_column(
        &mut self,
        editor: &mut Editor<'_>,
        definition: &ColumnDefinition,
    ) -> SqlResult<Option<StoredExpr>> {
        let mut table = self.table(editor);
        let id = columns::add(editor, &mut table, definition).await?;
        generated::add(editor, &mut table, &definition.name, &definition.constraints)?;
        let column = columns::column_mut(&mut table, id);
        if column.identity.is_some() && self.original.stores_rows() && inheritance::has_children(editor, &self.original)
        {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                "cannot recursively add identity column to table that has child tables",
            ));
        }
        if column.default.is_some() || column.generated.is_some() {
            composite::check_not_stored(editor, &self.original)?;
        }
        self.fill_new_column(editor, column).await?;
        let default = column.default.clone();
        whole_row::add_column(&editor.catalog, &mut table, id);
        editor.save_table(table);
        row_type::follow_added_fields(editor, self.original.oid)?;
        editor.resave_views_on(self.original.oid);
        Ok(default)
    }

    /// Gives existing rows the default. A value that is the same for all rows is recorded in the descriptor.
    pub(super) async fn fill_new_column(
        &mut self,
        editor: &Editor<'_>,
        column: &mut ColumnDescriptor,
    ) -> SqlResult<()> {
        if column.generated.is_some() {
            self.must_rewrite |= !column.is_virtual;
            return Ok(());
        }
        let default = bind::column_default(&editor.catalog, &editor.path, column)?;
        let is_constrained = column.domain.is_some_and(|domain| {
            editor.catalog.domain_chain(domain).any(|(_, it)| it.not_null || !it.checks.is_empty())
        });
        if default.volatility() == Volatility::Volatile || is_constrained || (self.is_empty && default.calls_routine())
        {
            self.rewrite_column(column.id, default);
            return Ok(());
        }
        let value = editor.binder().evaluate(default).await?;
        // A table that is empty now may have rows at an older snapshot.
        if self.original.stores_rows() && !value.is_null() {
            if let Datum::Enum(label) = &value {
                column.missing = Some(editor.cx.text_of(&Datum::Bytea(label.key().to_vec().into()), SqlType::BYTEA)?);
            } else if column.ty.capabilities().needs_catalog {
                self.must_rewrite = true;
            } else {
                column.missing = Some(editor.cx.text_of(&value, column.ty)?);
            }
            self.values.insert(column.id, Expr::Const { value, ty: column.ty });
        }
        Ok(())
    }

    /// Has the rows rewritten for a new generation expression. A virtual column needs that only to check its constraints.
    fn recompute(&mut self, table: &TableDescriptor, column: &ColumnDescriptor) {
        if !column.is_virtual || column.not_null || table.checks.iter().any(|check| check.columns.contains(&column.id))
        {
            self.retyped.insert(column.id);
            self.rewrite_column(column.id, Expr::Const { value: Datum::Null, ty: column.ty });
        }
    }

    pub(super) fn rewrite_column(&mut self, column: ColumnId, value: Expr) {
        self.values.insert(column, value);
        self.must_rewrite = true;
    }

    pub(super) async fn alter_column(
        &mut self,
        editor: &mut Editor<'_>,
        name: &Name,
        change: &ColumnChange,
    ) -> SqlResult<()> {
        let mut table = self.table(editor);
        let column = user_column(&table, name, "alter")?.clone();
        let id = column.id;
        let is = |what: &str| format!("column \"{name}\" of relation \"{}\" {what}", self.original.name);
        let wrong_state = |what: &str| SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, is(what));
        let is_version_18 = editor.path.version >= catalog::ServerVersion::V18;
        let is_partition = table.partition_of.is_some();
        let inherits_identity = is_version_18 && editor.catalog.with_inherited_identity(&table, &column).is_some();
        match change {
            ColumnChange::SetDefault(_) if inherits_identity => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, is("is an identity column")));
            }
            ColumnChange::AddIdentity { .. } if is_version_18 && is_partition => {
                let message = "cannot add identity to a column of a partition";
                return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
            }
            ColumnChange::SetDefault(_) | ColumnChange::DropDefault | ColumnChange::DropNotNull
                if column.identity.is_some() =>
            {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, is("is an identity column")));
            }
            ColumnChange::SetDefault(_) if column.generated.is_some() => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, is("is a generated column")));
            }
            ColumnChange::DropDefault if column.generated.is_some() => {
                let error = SqlError::new(sqlstate::SYNTAX_ERROR, is("is a generated column"));
                return Err(error.with_hint("Use ALTER TABLE ... ALTER COLUMN ... DROP EXPRESSION instead."));
            }
            ColumnChange::SetDefault(default) => {
                columns::set_default(editor, columns::column_mut(&mut table, id), default)?
            }
            ColumnChange::DropDefault => columns::column_mut(&mut table, id).default = None,
            ColumnChange::SetNotNull => {
                columns::column_mut(&mut table, id).not_null = true;
                if self.scope != Scope::Child && parent_forbids_null(editor, &table, name.as_str()) {
                    not_null::declare_own(editor, &mut table, name.as_str(), not_null::OwnName::Listed).await?;
                }
            }
            ColumnChange::DropNotNull => {
                drop_not_null(editor, &mut table, &column)?;
                let table = editor.save_table(table);
                let named = not_null::on_column(&table, id)
                    .map(|it| ObjectId::Constraint { table: table.oid, constraint: it.oid });
                return cascade::drop_silently(editor, named.as_slice());
            }
            ColumnChange::SetExpression(_) if column.generated.is_none() => {
                return Err(wrong_state("is not a generated column"));
            }
            ColumnChange::SetExpression(expression) => {
                generated::set_expression(editor, &mut table, id, expression)?;
                self.recompute(&table, &column);
            }
            ColumnChange::DropExpression { .. } if column.is_virtual => {
                let message = "ALTER TABLE / DROP EXPRESSION is not supported for virtual generated columns";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            ColumnChange::SetType { ty, collation, using } => {
                let to = ColumnType::bind(editor, ty, collation.as_deref(), name.as_str())?;
                if let Some(sequence) = column.identity_sequence() {
                    columns::check_identity_type(to.declared)?;
                    sequence::change(editor, &editor.table(sequence), &[SequenceOption::As(ty.clone())]).await?;
                }
                self.set_type(editor, &mut table, &column, to, using.as_ref())?;
            }
            ColumnChange::AddIdentity { always, options } => {
                columns::check_identity_type(column.declared_type())?;
                if column.identity.is_some() {
                    return Err(wrong_state("is already an identity column"));
                } else if column.default.is_some() || column.generated.is_some() {
                    return Err(wrong_state("already has a default value"));
                } else if !column.not_null {
                    return Err(wrong_state("must be declared NOT NULL before identity can be added"));
                }
                columns::own_sequence(editor, &mut table, id, options, Some(columns::identity(*always))).await?;
            }
            ColumnChange::SetIdentity { always, options } => {
                let sequence = column.identity_sequence().ok_or_else(|| wrong_state("is not an identity column"))?;
                columns::column_mut(&mut table, id).identity = always.map(columns::identity).or(column.identity);
                alter_identity_sequence(editor, sequence, options).await?;
            }
            ColumnChange::DropIdentity { if_exists } => {
                return match column.identity_sequence() {
                    Some(sequence) => drop_identity(editor, table, id, sequence),
                    None => editor.notices().skip_or_fail(*if_exists, wrong_state("is not an identity column")),
                };
            }
            ColumnChange::DropExpression { if_exists } => {
                if columns::column_mut(&mut table, id).generated.take().is_none() {
                    return editor.notices().skip_or_fail(*if_exists, wrong_state("is not a stored generated column"));
                }
            }
            ColumnChange::Hint(hint) => options::column::apply(editor, columns::column_mut(&mut table, id), hint)?,
        }
        editor.save_table(table);
        Ok(())
    }
}

pub(super) fn drop(
    editor: &mut Editor<'_>,
    table: &Table,
    name: &Name,
    if_exists: bool,
    behavior: DropBehavior,
) -> SqlResult<()> {
    let column = match user_column(table, name, "drop") {
        Ok(column) => column,
        Err(error) => return editor.notices().skip_or_fail(if_exists && lookup::is_missing(&error), error),
    };
    partitions::check_not_in_key(table, column, "drop")?;
    cascade::drop_all(editor, &[ObjectId::Column { table: table.oid, column: column.id }], behavior)
}

fn user_column<'t>(table: &'t TableDescriptor, name: &Name, verb: &str) -> SqlResult<&'t ColumnDescriptor> {
    if table.column_named(name.as_str()).is_none() && SystemColumn::named(name.as_str()).is_some() {
        let message = format!("cannot {verb} system column \"{name}\"");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    columns::named(table, name.as_str())
}

pub(super) fn drop_not_null(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    column: &ColumnDescriptor,
) -> SqlResult<()> {
    let name = &column.name;
    for index in table.indexes.iter().filter(|index| index.columns.iter().any(|part| part.column == column.id)) {
        if index.primary {
            let message = format!("column \"{name}\" is in a primary key");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        if Some(index.oid) == table.replica_index {
            let message = format!("column \"{name}\" is in index used as replica identity");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
    }
    if parent_forbids_null(editor, table, name) {
        let message = format!("column \"{name}\" is marked NOT NULL in parent table");
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    columns::column_mut(table, column.id).not_null = false;
    Ok(())
}

/// True if `table` is a partition whose parent has a not-null constraint on the column. At version 18, any parent counts.
pub(super) fn parent_forbids_null(editor: &Editor<'_>, table: &TableDescriptor, column: &str) -> bool {
    let is_binding = table.partition_of.is_some() || editor.path.version >= catalog::ServerVersion::V18;
    is_binding
        && table.parents().map(|parent| editor.table(parent)).any(|parent| {
            let is_passed_on = |id| not_null::on_column(&parent, id).is_some_and(|check| !check.no_inherit);
            parent.column_named(column).is_some_and(|it| it.not_null || is_passed_on(it.id))
        })
}

async fn alter_identity_sequence(editor: &mut Editor<'_>, sequence: Oid, options: &[SequenceOption]) -> SqlResult<()> {
    if options.iter().any(|option| matches!(option, SequenceOption::As(_) | SequenceOption::OwnedBy(_))) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "this sequence option is not supported here"));
    }
    if options.is_empty() { Ok(()) } else { sequence::change(editor, &editor.table(sequence), options).await }
}

fn drop_identity(editor: &mut Editor<'_>, mut table: TableDescriptor, id: ColumnId, sequence: Oid) -> SqlResult<()> {
    let column = columns::column_mut(&mut table, id);
    (column.identity, column.default) = (None, None);
    editor.save_table(table);
    cascade::drop_all(editor, &[ObjectId::Relation(sequence)], DropBehavior::Restrict)
}
