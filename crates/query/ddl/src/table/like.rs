//! `CREATE TABLE … (LIKE source [INCLUDING …])`.

use catalog::{RelationKind, Table, TableDescriptor, builtin};
use sqlstate::SqlResult;
use syntax::ast::{LikeOption, ObjectName, SequenceOption};

use crate::editor::comments::CommentKey;
use crate::editor::{comments, lookup};
use crate::relation::columns::ColumnType;
use crate::relation::index::define;
use crate::relation::{checks, columns, whole_row};
use crate::{Editor, options, statistics};

pub struct LikeSource<'a> {
    source: Table,
    options: &'a [LikeOption],
}

impl<'a> LikeSource<'a> {
    pub fn new(editor: &Editor<'_>, name: &ObjectName, options: &'a [LikeOption]) -> SqlResult<LikeSource<'a>> {
        let source = builtin::layout_in(editor.path.version, &editor.lookup().relation(name)?).clone();
        if matches!(source.kind, RelationKind::Sequence(_)) {
            return Err(lookup::wrong_relation_kind(
                format!("relation \"{}\" is invalid in LIKE clause", source.name),
                &source,
            ));
        }
        Ok(LikeSource { source, options })
    }

    /// True if the source has a column of this name that is NOT NULL.
    pub fn forbids_null(&self, column: &str) -> bool {
        self.source.column_named(column).is_some_and(|it| it.not_null)
    }

    /// The last option that names a property decides.
    fn includes(&self, property: &str) -> bool {
        let last = self.options.iter().rfind(|option| option.property == property || option.property == "all");
        last.is_some_and(|option| option.including)
    }

    pub async fn copy_columns(&self, editor: &mut Editor<'_>, table: &mut TableDescriptor) -> SqlResult<()> {
        for column in self.source.visible_columns() {
            let inherited = table.column_named(&column.name).filter(|_| self.includes("storage")).cloned();
            columns::define(editor, table, &column.name, ColumnType::of(column))?;
            inherited.iter().try_for_each(|inherited| options::column::check_same_storage(inherited, column))?;
        }
        let map = columns::by_name(&self.source, table);
        for column in self.source.visible_columns() {
            let copy = columns::column_mut(table, map(column.id));
            copy.not_null |= column.not_null;
            let is_copied = |name: &str| matches!(name, "storage" | "compression") && self.includes(name);
            options::merge(&mut copy.hints, column.hints.iter().filter(|(name, _)| is_copied(name)).cloned().collect());
            if column.default.is_some()
                && column.identity.is_none()
                && copy.generated.is_none()
                && self.includes("defaults")
            {
                copy.default.clone_from(&column.default);
            }
            if let Some(generated) = column.generated.as_ref().filter(|_| self.includes("generated")) {
                (copy.generated, copy.is_virtual, copy.default) =
                    (Some(generated.with_columns(&map)), column.is_virtual, None);
            }
            if let Some(sequence) = column.identity_sequence().filter(|_| self.includes("identity")) {
                let options = sequence_options(&editor.table(sequence));
                columns::own_sequence(editor, table, map(column.id), &options, column.identity).await?;
            }
        }
        Ok(())
    }

    /// Copies CHECK constraints and indexes, with their comments.
    pub async fn copy_constraints(&self, editor: &mut Editor<'_>, table: &mut TableDescriptor) -> SqlResult<()> {
        for check in self.source.listed_checks().filter(|check| check.not_null || self.includes("constraints")) {
            whole_row::check_copyable(&editor.catalog, &self.source, check)?;
            let copy = checks::copy(editor, check, &self.source, table).await?;
            self.copy_comment(editor, (check.oid, 0), (copy.oid, 0));
            table.checks.push(copy);
        }
        for index in self.source.named_indexes().filter(|_| self.includes("indexes")) {
            let copy = define::mapped(index, &self.source, table);
            let copy = define::install(editor, table, copy, None, false).await?;
            self.copy_comment(editor, (index.oid, 0), (copy.oid, 0));
            if let Some((from, to)) = index.constraint.zip(copy.constraint) {
                self.copy_comment(editor, (from, 0), (to, 0));
            }
        }
        Ok(())
    }

    /// Copies the statistics objects, with their comments, to a table that has been saved.
    pub async fn copy_statistics(&self, editor: &mut Editor<'_>, table: &TableDescriptor) -> SqlResult<()> {
        let objects: Vec<_> = editor.catalog.statistics_on(self.source.oid).into_iter().cloned().collect();
        if self.includes("statistics") {
            for object in objects {
                let copy = statistics::copy(editor, &object, table).await?;
                self.copy_comment(editor, (object.oid, 0), (copy, 0));
            }
        }
        Ok(())
    }

    /// Copies the comments on columns.
    pub fn copy_comments(&self, editor: &mut Editor<'_>, table: &TableDescriptor) {
        for column in self.source.visible_columns() {
            if let Some(copy) = table.column_named(&column.name) {
                self.copy_comment(editor, (self.source.oid, column.attnum), (table.oid, copy.attnum));
            }
        }
    }

    fn copy_comment(&self, editor: &mut Editor<'_>, from: CommentKey, to: CommentKey) {
        if let Some(text) =
            editor.catalog.comment(from.0, from.1).filter(|_| self.includes("comments")).map(str::to_owned)
        {
            comments::put(editor, to, Some(&text));
        }
    }
}

/// The options that create a sequence like this one.
fn sequence_options(relation: &TableDescriptor) -> Vec<SequenceOption> {
    let RelationKind::Sequence(sequence) = &relation.kind else { return Vec::new() };
    vec![
        SequenceOption::Increment(sequence.increment),
        SequenceOption::MinValue(Some(sequence.min)),
        SequenceOption::MaxValue(Some(sequence.max)),
        SequenceOption::Start(sequence.start),
        SequenceOption::Cache(sequence.cache),
        SequenceOption::Cycle(sequence.cycle),
    ]
}
