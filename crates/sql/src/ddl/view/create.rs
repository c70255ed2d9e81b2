//! CREATE VIEW, and what happens to views when what they name is renamed.
//!
//! A view is kept as the text of its query, in which every relation is named with its schema, so that the search path of
//! the one who reads it does not matter.

use std::collections::BTreeSet;

use expr::Oid;

use crate::ddl::Editor;
use crate::ddl::object::dependencies::Object;
use crate::ddl::object::drop;
use crate::ddl::options;
use crate::ddl::text::{self, RelationName};
use crate::ddl::time_literals;
use crate::ddl::view::mentions::Mentions;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::quote::{quote_ident, split_name};
use catalog::{ColumnDescriptor, ColumnId, Dependency, DescriptorKind, RelationKind, Table, TableDescriptor};
use planner::plan::{Field, Plan};
use syntax::ast::{CreateView, DropBehavior, Name, ObjectName, Persistence, Query, Statement};

pub async fn create(editor: &mut Editor<'_>, create: &CreateView) -> SqlResult<()> {
    if create.persistence == Persistence::Temporary {
        return Err(SqlError::not_supported("a temporary view"));
    }
    if create.recursive {
        return Err(
            SqlError::not_supported("CREATE RECURSIVE VIEW").with_hint("Use WITH RECURSIVE in the view's query.")
        );
    }
    if create.check_option.is_some() {
        return Err(SqlError::not_supported("WITH CHECK OPTION"));
    }
    let (schema, name) = (editor.creation_schema(&create.name)?, &create.name.name.text);
    let old = match editor.catalog.name_in(schema, name) {
        Some(_) if create.or_replace => Some(replaceable(editor, &create.name)?),
        Some(_) => return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))),
        None => None,
    };
    editor.rely_on((DescriptorKind::Schema, schema));
    let query = &create.query.query;
    let plan = editor.bind_query(query)?.plan;
    let fields = columns_of(&plan, &create.columns)?;
    let definition = qualify(editor, &freeze_time_literals(editor, &create.query.text, &plan)?)?;
    let kind = RelationKind::View { depends_on: dependencies(editor, &parse_query(&definition)?), definition };
    rely_on_all(editor, &kind);
    let mut view = match old {
        Some(old) => replace(&old, kind, &fields)?,
        None => {
            let mut view = TableDescriptor::empty(editor.oid().await?, editor.database(), schema, name, kind);
            view.owner = editor.cx.user;
            fields.iter().for_each(|field| {
                view.add_column(&field.name, field.ty);
            });
            view
        }
    };
    view.options = options::of_view(&create.options)?;
    editor.save_table(view);
    Ok(())
}

fn replaceable(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Table> {
    let old = editor.relation(name)?;
    match old.kind {
        RelationKind::View { .. } => Ok(old),
        _ => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a view", old.name))),
    }
}

/// The new query may add columns at the end; those there are stay as they are.
fn replace(old: &TableDescriptor, kind: RelationKind, fields: &[Field]) -> SqlResult<TableDescriptor> {
    let invalid = |message: String| SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message);
    let mut view = old.clone();
    view.kind = kind;
    let before: Vec<_> = old.visible_columns().collect();
    if fields.len() < before.len() {
        return Err(invalid("cannot drop columns from view".into()));
    }
    for (column, field) in before.iter().zip(fields) {
        if column.name != field.name {
            let message = format!("cannot change name of view column \"{}\" to \"{}\"", column.name, field.name);
            return Err(invalid(message)
                .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        if column.ty != field.ty {
            let (from, to) = (column.ty, field.ty);
            return Err(invalid(format!(
                "cannot change data type of view column \"{}\" from {from} to {to}",
                column.name
            )));
        }
    }
    for field in &fields[before.len()..] {
        view.add_column(&field.name, field.ty);
    }
    Ok(view)
}

fn columns_of(plan: &Plan, names: &[Name]) -> SqlResult<Vec<Field>> {
    if names.len() > plan.fields.len() {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "CREATE VIEW specifies more column names than columns"));
    }
    let mut fields = plan.fields.clone();
    for (field, name) in fields.iter_mut().zip(names) {
        field.name = name.text.clone();
    }
    let mut seen = BTreeSet::new();
    for field in &mut fields {
        if !seen.insert(field.name.clone()) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", field.name),
            ));
        }
        if field.ty == expr::SqlType::UNKNOWN {
            field.ty = expr::SqlType::TEXT;
        } else if field.ty.record_columns().is_some() {
            // What the modifier stands for is not stored.
            field.ty = field.ty.base();
        }
    }
    Ok(fields)
}

/// What the catalog keeps; positions are the text's.
fn parse_query(definition: &str) -> SqlResult<Query> {
    match syntax::parse(definition)?.pop().map(|parsed| parsed.statement) {
        Some(Statement::Query(query)) => Ok(*query),
        _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a view's definition is no query")),
    }
}

fn freeze_time_literals(editor: &Editor<'_>, definition: &str, plan: &Plan) -> SqlResult<String> {
    let mut bound = Vec::new();
    plan.all_exprs(&mut |expr| bound.push(expr));
    time_literals::freeze(editor, definition, &text::query_literals(&parse_query(definition)?), &bound)
}

/// The text with each relation's schema in front of its name, and the columns there are now in the place of a star.
fn qualify(editor: &Editor<'_>, definition: &str) -> SqlResult<String> {
    // Positions in the statement's tree are the statement's; the definition is parsed by itself.
    let query = parse_query(definition)?;
    let with_schema = |name: RelationName<'_>| {
        let table = match name {
            RelationName::From { name, .. } => editor.find_relation(name).filter(|_| name.schema.is_none())?,
            RelationName::Literal(text) => editor.find_literal(text)?,
        };
        Some(qualified(editor, &table))
    };
    let settled = text::settle(definition, &query, editor.stars(definition, &query)?, with_schema);
    // A name may mean something else in the place of a star: then that stays.
    let fields = |text: &str| -> SqlResult<Vec<(String, expr::SqlType)>> {
        let fields = editor.bind_query(&parse_query(text)?)?.plan.fields;
        Ok(fields.into_iter().map(|field| (field.name, field.ty)).collect())
    };
    let plain = text::change_relations(definition, &query, with_schema);
    Ok(if fields(&settled).ok() == fields(&plain).ok() { settled } else { plain })
}

fn qualified(editor: &Editor<'_>, table: &TableDescriptor) -> String {
    format!("{}.{}", quote_ident(editor.schema_name(table.schema)), quote_ident(&table.name))
}

/// The relations that the query names, and those of their columns that it may use.
fn dependencies(editor: &Editor<'_>, query: &Query) -> Vec<Dependency> {
    let mentions = Mentions::of(query);
    let is_stored = |table: &Table| !matches!(table.kind, RelationKind::Virtual);
    let mut found = BTreeSet::new();
    for table in mentions.literals.iter().filter_map(|text| editor.find_literal(text)).filter(is_stored) {
        found.insert(Dependency { object: table.oid, column: None });
    }
    for (name, range) in &mentions.relations {
        let Some(table) = editor.find_relation(name).filter(is_stored) else { continue };
        found.insert(Dependency { object: table.oid, column: None });
        let used = table.visible_columns().filter(|column| mentions.may_use(range, &column.name));
        found.extend(used.map(|column| Dependency { object: table.oid, column: Some(column.id) }));
    }
    found.into_iter().collect()
}

fn query_of(view: &TableDescriptor) -> SqlResult<Query> {
    match &view.kind {
        RelationKind::View { definition, .. } => parse_query(definition),
        _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, format!("\"{}\" is not a view", view.name))),
    }
}

fn rely_on_all(editor: &mut Editor<'_>, kind: &RelationKind) {
    let RelationKind::View { depends_on, .. } = kind else { return };
    for dependency in depends_on {
        editor.rely_on((DescriptorKind::Relation, dependency.object));
    }
}

/// Views that name the relation.
fn users_of(editor: &Editor<'_>, relation: Oid) -> Vec<Table> {
    let uses = |view: &&Table| match &view.kind {
        RelationKind::View { depends_on, .. } => depends_on.iter().any(|d| d.object == relation),
        _ => false,
    };
    editor.catalog.relations(editor.database()).into_iter().filter(uses).cloned().collect()
}

/// A relation has a new name or schema: the views that name it follow.
pub fn follow(editor: &mut Editor<'_>, before: &Table, after: &Table) -> SqlResult<()> {
    let old_schema = editor.schema_name(before.schema).to_owned();
    rewrite_users(editor, after, &old_schema, &before.name)
}

/// The relation's schema had another name.
pub fn follow_schema(editor: &mut Editor<'_>, table: &Table, old_schema: &str) -> SqlResult<()> {
    rewrite_users(editor, table, old_schema, &table.name)
}

fn rewrite_users(editor: &mut Editor<'_>, table: &Table, old_schema: &str, old_name: &str) -> SqlResult<()> {
    let replacement = qualified(editor, table);
    for view in users_of(editor, table.oid) {
        let mut view = TableDescriptor::clone(&view);
        let RelationKind::View { definition, .. } = &mut view.kind else { continue };
        let query = parse_query(definition)?;
        let keeps_name = old_name != table.name && Mentions::of(&query).needs_alias(old_name, &table.name);
        let alias = if keeps_name { format!(" AS {}", quote_ident(old_name)) } else { String::new() };
        *definition = text::change_relations(definition, &query, |name| match name {
            RelationName::From { name, has_alias } => {
                let is_it = name.name.text == old_name && name.schema.as_ref().is_some_and(|s| s.text == old_schema);
                is_it.then(|| if has_alias { replacement.clone() } else { format!("{replacement}{alias}") })
            }
            RelationName::Literal(text) => {
                split_name(text).is_ok_and(|parts| parts == [old_schema, old_name]).then(|| replacement.clone())
            }
        });
        editor.save_table(view);
    }
    Ok(())
}

/// The view that reads a column, if there is one.
fn user_of_column(editor: &Editor<'_>, table: Oid, column: ColumnId) -> Option<Table> {
    let wanted = Dependency { object: table, column: Some(column) };
    let uses = |view: &Table| match &view.kind {
        RelationKind::View { depends_on, .. } => depends_on.contains(&wanted),
        _ => false,
    };
    users_of(editor, table).into_iter().find(uses)
}

/// The text of a view cannot follow the renaming of a column, and must not come to mean that column by its new name.
pub fn check_column_rename(editor: &Editor<'_>, table: &Table, column: ColumnId, to: &str) -> SqlResult<()> {
    let refusal = |detail: String| {
        SqlError::not_supported("renaming a column that a view uses")
            .with_detail(detail)
            .with_hint("Drop the view and create it again afterwards.")
    };
    if let Some(view) = user_of_column(editor, table.oid, column) {
        return Err(refusal(format!("View \"{}\" uses it.", view.name)));
    }
    for view in users_of(editor, table.oid) {
        if Mentions::of(&query_of(&view)?).is_captured_by(to) {
            return Err(refusal(format!("View \"{}\" uses another column named \"{to}\".", view.name)));
        }
    }
    Ok(())
}

/// Keeps a column that is about to be added from changing what views mean. Where its name could, the view reads the table
/// through a subquery that lists the columns it has used so far.
pub fn hide_new_column(editor: &mut Editor<'_>, table: &TableDescriptor, column: &str) -> SqlResult<()> {
    for view in users_of(editor, table.oid) {
        let query = query_of(&view)?;
        if !Mentions::of(&query).is_captured_by(column) {
            continue;
        }
        let mut view = TableDescriptor::clone(&view);
        let RelationKind::View { definition, depends_on } = &mut view.kind else { continue };
        let is_used = |id| depends_on.contains(&Dependency { object: table.oid, column: Some(id) });
        let used = table.visible_columns().filter(|column| is_used(column.id));
        let names: Vec<String> = used.map(|column| quote_ident(&column.name)).collect();
        let subquery = format!("(SELECT {} FROM {})", names.join(", "), qualified(editor, table));
        *definition = text::change_relations(definition, &query, |name| {
            let RelationName::From { name, has_alias } = name else { return None };
            editor.find_relation(name).filter(|found| found.oid == table.oid)?;
            Some(if has_alias { subquery.clone() } else { format!("{subquery} AS {}", quote_ident(&table.name)) })
        });
        // A subquery has no system columns and no primary key. A view that needs them stays as it is.
        if parse_query(definition).and_then(|query| editor.bind_query(&query)).is_ok() {
            editor.save_table(view);
        }
    }
    Ok(())
}

/// Drops, or refuses to leave behind, the views that group by a primary key which has just been dropped.
pub fn drop_users_of_primary_key(
    editor: &mut Editor<'_>,
    table: &TableDescriptor,
    constraint: &Name,
    behavior: DropBehavior,
) -> SqlResult<()> {
    let mut broken = Vec::new();
    for view in users_of(editor, table.oid) {
        if editor.bind_query(&query_of(&view)?).is_err_and(|error| error.state() == sqlstate::GROUPING_ERROR) {
            broken.push(view);
        }
    }
    let Some(first) = broken.first() else { return Ok(()) };
    if behavior == DropBehavior::Restrict {
        let constraint = format!("constraint {constraint} on table {}", table.name);
        return Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {constraint} because other objects depend on it"),
        )
        .with_detail(format!("view {} depends on {constraint}", first.name))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    let roots: Vec<Object> = broken.iter().map(|view| Object::Relation(view.oid)).collect();
    drop::drop_all(editor, &roots, behavior)
}

pub fn check_type_is_free(editor: &Editor<'_>, table: &Table, column: &ColumnDescriptor) -> SqlResult<()> {
    match user_of_column(editor, table.oid, column.id) {
        Some(view) => {
            let detail = format!("rule _RETURN on view {} depends on column \"{}\"", view.name, column.name);
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used by a view or rule")
                .with_detail(detail))
        }
        None => Ok(()),
    }
}
