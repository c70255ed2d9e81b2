//! `CREATE TABLE … (LIKE source [INCLUDING …])`.

use std::sync::Arc;

use expr::Oid;

use crate::ddl::Editor;
use crate::ddl::names;
use crate::ddl::options::index as index_options;
use crate::ddl::sequence;
use crate::ddl::table::columns;
use crate::ddl::table::constraints::{self, KeySpec};
use crate::ddl::text;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{
    CheckDescriptor, ColumnId, CommentDescriptor, Descriptor, IndexDescriptor, RelationKind, TableDescriptor,
};
use syntax::ast::{LikeOption, ObjectName, SequenceOption};

/// Adds the columns of `source` to `table`, and whatever else the options include.
pub async fn copy(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    source: &ObjectName,
    options: &[LikeOption],
) -> SqlResult<()> {
    let source = editor.relation(source)?;
    if matches!(source.kind, RelationKind::Sequence(_)) {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("relation \"{}\" is invalid in LIKE clause", source.name),
        ));
    }
    // The last option that names a property decides.
    let wants = |property: &str| {
        let last = options.iter().rfind(|option| option.property == property || option.property == "all");
        last.is_some_and(|option| option.including)
    };
    let mut comments = Vec::new();
    for column in source.visible_columns() {
        let id = columns::define(table, &column.name, column.ty)?;
        let copy = columns::column_mut(table, id);
        (copy.not_null, copy.collation) = (column.not_null, column.collation);
        comments.push(((source.oid, column.attnum), copy.attnum));
        if wants("defaults") && column.identity.is_none() {
            copy.default.clone_from(&column.default);
            copy.default_uses.clone_from(&column.default_uses);
        }
        if let Some(identity) = column.identity.filter(|_| wants("identity")) {
            let options = sequence_options(editor, source.oid, column.id);
            columns::own_sequence(editor, table, id, &options, Some(identity)).await?;
        }
    }
    let mut comments: Vec<_> = comments.into_iter().map(|(from, attnum)| (from, (table.oid, attnum))).collect();
    for check in source.checks.iter().filter(|_| wants("constraints")) {
        constraints::check_constraint_name(table, &check.name)?;
        let (oid, columns) = (editor.oid().await?, same_columns(&source, table, &check.columns));
        let condition = text::unqualify_columns(&check.condition)?;
        table.checks.push(CheckDescriptor { oid, columns, condition, validated: true, ..check.clone() });
        comments.push(((check.oid, 0), (oid, 0)));
    }
    for index in source.named_indexes().filter(|_| wants("indexes")) {
        comments.push(((index.oid, 0), (copy_index(editor, &source, table, index).await?, 0)));
    }
    for (from, to) in comments.into_iter().filter(|_| wants("comments")) {
        copy_comment(editor, from, to);
    }
    Ok(())
}

/// The options that define the sequence of an identity column.
fn sequence_options(editor: &Editor<'_>, table: Oid, column: ColumnId) -> Vec<SequenceOption> {
    let relation = sequence::of_identity(editor, table, column);
    let Some(RelationKind::Sequence(sequence)) = relation.as_ref().map(|relation| &relation.kind) else {
        return Vec::new();
    };
    vec![
        SequenceOption::Increment(sequence.increment),
        SequenceOption::MinValue(Some(sequence.min)),
        SequenceOption::MaxValue(Some(sequence.max)),
        SequenceOption::Start(sequence.start),
        SequenceOption::Cache(sequence.cache),
        SequenceOption::Cycle(sequence.cycle),
    ]
}

/// Both ends are an object and an attribute number.
fn copy_comment(editor: &mut Editor<'_>, from: (Oid, i16), (object, attnum): (Oid, i16)) {
    let Some(text) = editor.catalog.comment(from.0, from.1).map(str::to_owned) else { return };
    let mut texts = editor.catalog.comments_on(object).map(|known| known.texts.clone()).unwrap_or_default();
    texts.push((attnum, text));
    editor.save(Descriptor::Comment(Arc::new(CommentDescriptor { object, texts })));
}

fn same_columns(source: &TableDescriptor, table: &TableDescriptor, columns: &[ColumnId]) -> Vec<ColumnId> {
    let names = columns.iter().filter_map(|id| source.column(*id)).map(|column| column.name.as_str());
    names.filter_map(|name| table.column_named(name)).map(|column| column.id).collect()
}

/// Returns the OID of the copy.
async fn copy_index(
    editor: &Editor<'_>,
    source: &TableDescriptor,
    table: &mut TableDescriptor,
    index: &IndexDescriptor,
) -> SqlResult<Oid> {
    let options = index_options::of(index);
    let spec = KeySpec::like(source, index, &options);
    if index.constraint.is_some() {
        let id = constraints::add_key(editor, table, spec, false).await?;
        return Ok(table.index(id).expect("it was just added").oid);
    }
    let joined = names::join_index_columns(spec.columns.iter().chain(&spec.include).copied());
    let taken = |name: &str| constraints::has_index(table, name);
    let mut copy = index.clone();
    copy.name = names::choose_relation(&editor.catalog, table.schema, &table.name, Some(&joined), "idx", taken);
    copy.oid = editor.oid().await?;
    copy.id = constraints::index_id(editor, table, false).await?;
    copy.state = catalog::IndexState::Public;
    for key in &mut copy.columns {
        key.column = same_columns(source, table, &[key.column])[0];
    }
    copy.include = same_columns(source, table, &index.include);
    let oid = copy.oid;
    table.indexes.push(copy);
    Ok(oid)
}
