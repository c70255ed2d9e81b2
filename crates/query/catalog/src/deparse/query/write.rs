//! INSERT, UPDATE, DELETE and MERGE, which the SQL-standard body of a routine can contain.

use syntax::ast::{
    AssignTarget, Assignment, ConflictTarget, Indirection, Insert, Merge, MergeAction, MergeMatch, Name, ObjectName,
    OnConflict, Overriding, PreparableStatement, Returning,
};

use super::{LEVEL, QueryWriter};
use crate::quote::quote_ident;

impl QueryWriter<'_> {
    pub(super) fn statement(&mut self, statement: &PreparableStatement) {
        let (outer, outer_target) = (self.ranges.len(), self.written.clone());
        match statement {
            PreparableStatement::Query(query) => drop(self.query(query, &[])),
            PreparableStatement::Insert(insert) => {
                self.with(insert.with.as_ref());
                self.indented(LEVEL, |writer| writer.insert(insert));
            }
            PreparableStatement::Update(update) => {
                self.with(update.with.as_ref());
                self.enter_all(&update.from);
                self.indented(LEVEL, |writer| {
                    writer.target(
                        if update.only { " UPDATE ONLY " } else { " UPDATE " },
                        &update.table,
                        update.alias.as_ref(),
                    );
                    writer.assignments(&update.table, &update.assignments);
                    writer.table_list(" FROM ", &update.from);
                    writer.condition(1, " WHERE ", update.filter.as_ref());
                    writer.returning(&update.returning);
                });
            }
            PreparableStatement::Delete(delete) => {
                self.with(delete.with.as_ref());
                self.enter_all(&delete.using);
                self.indented(LEVEL, |writer| {
                    writer.target(
                        if delete.only { " DELETE FROM ONLY " } else { " DELETE FROM " },
                        &delete.table,
                        delete.alias.as_ref(),
                    );
                    writer.table_list(" USING ", &delete.using);
                    writer.condition(1, " WHERE ", delete.filter.as_ref());
                    writer.returning(&delete.returning);
                });
            }
            PreparableStatement::Merge(merge) => {
                self.with(merge.with.as_ref());
                self.enter_all(std::slice::from_ref(&merge.source));
                self.indented(LEVEL, |writer| writer.merge(merge));
            }
        }
        self.ranges.truncate(outer);
        self.written = outer_target;
    }

    fn merge(&mut self, merge: &Merge) {
        self.target(if merge.only { " MERGE INTO ONLY " } else { " MERGE INTO " }, &merge.table, merge.alias.as_ref());
        self.clause(2, " USING ");
        self.table_ref(&merge.source);
        self.condition(2, " ON ", Some(&merge.condition));
        for clause in &merge.clauses {
            self.clause(
                2,
                match clause.matched {
                    MergeMatch::Matched => " WHEN MATCHED",
                    MergeMatch::NotMatchedBySource => " WHEN NOT MATCHED BY SOURCE",
                    MergeMatch::NotMatchedByTarget => " WHEN NOT MATCHED",
                },
            );
            self.condition(3, " AND ", clause.condition.as_ref());
            self.clause(3, " THEN ");
            match &clause.action {
                MergeAction::DoNothing => self.push("DO NOTHING"),
                MergeAction::Delete => self.push("DELETE"),
                MergeAction::Update(assignments) => {
                    self.push("UPDATE");
                    self.assignments(&merge.table, assignments);
                }
                MergeAction::Insert { columns, overriding, values } => {
                    self.push("INSERT");
                    self.insert_columns(&merge.table, columns, *overriding);
                    match values {
                        Some(values) => self.list(" VALUES (", values, ")"),
                        None => self.push(" DEFAULT VALUES"),
                    }
                }
            }
        }
        self.returning(&merge.returning);
    }

    fn insert_columns(&mut self, table: &ObjectName, columns: &[AssignTarget], overriding: Option<Overriding>) {
        if !columns.is_empty() {
            self.push(" ");
            self.assign_targets(table, columns);
        }
        self.push_if(overriding == Some(Overriding::UserValue), " OVERRIDING USER VALUE");
        self.push_if(overriding == Some(Overriding::SystemValue), " OVERRIDING SYSTEM VALUE");
    }

    fn target(&mut self, keywords: &str, table: &ObjectName, alias: Option<&Name>) {
        self.push(keywords);
        let Some((found, bound)) = self.bound_relation(table) else { return self.push(quote_ident(&table.name.text)) };
        self.naming.targets.insert(found.oid);
        let written = &alias.unwrap_or(&table.name).text;
        self.naming.add_relation(found, bound, written, alias.is_some());
        self.written = Some((written.clone(), Some(found.oid)));
        self.push(self.deparser.relation_name(found));
        let range = self.naming.range(written, Some(found.oid));
        self.push_if(alias.is_some() || range != found.name, &format!(" AS {}", quote_ident(&range)));
    }

    fn insert(&mut self, insert: &Insert) {
        self.target(" INSERT INTO ", &insert.table, insert.alias.as_ref());
        self.insert_columns(&insert.table, &insert.columns, insert.overriding);
        match &insert.source {
            Some(source) => {
                self.clause(1, "");
                let target = self.written.take();
                self.query(source, &[]);
                self.written = target;
            }
            None => self.push(" DEFAULT VALUES"),
        }
        insert.on_conflict.iter().for_each(|conflict| self.on_conflict(&insert.table, conflict));
        self.returning(&insert.returning);
    }

    fn on_conflict(&mut self, table: &ObjectName, conflict: &OnConflict) {
        self.push(" ON CONFLICT");
        match &conflict.target {
            Some(ConflictTarget::Constraint(name)) => {
                let (catalog, bound) = (self.deparser.catalog, self.stored.constraint(name.at));
                let current = bound.and_then(|oid| catalog.constraint(oid)?.constraints().find(|it| it.0 == oid));
                self.push(format!(" ON CONSTRAINT {}", quote_ident(current.map_or(name.as_str(), |it| it.1))));
            }
            Some(ConflictTarget::Columns { items, filter, .. }) => {
                self.push("(");
                self.separated(items, ", ", |writer, item| {
                    match &item.expr.kind {
                        syntax::ast::ExprKind::Column(names) if names.len() == 1 => {
                            writer.push(writer.target_column(table, &names[0]))
                        }
                        _ => writer.list("(", [&item.expr], ")"),
                    }
                    if let Some(names) = &item.operator_class {
                        let names: Vec<String> = names.iter().map(|name| quote_ident(name.as_str())).collect();
                        writer.push(format!(" {}", names.join(".")));
                    }
                });
                self.push(")");
                self.condition(1, " WHERE ", filter.as_ref());
            }
            None => {}
        }
        let Some(update) = &conflict.update else { return self.push(" DO NOTHING") };
        self.push(" DO UPDATE");
        self.assignments(table, &update.assignments);
        self.condition(1, " WHERE ", update.filter.as_ref());
    }

    fn assignments(&mut self, table: &ObjectName, assignments: &[Assignment]) {
        self.push(" SET ");
        self.separated(assignments, ", ", |writer, assignment| {
            let (Assignment::One(_, value) | Assignment::Many(_, value)) = assignment;
            match assignment {
                Assignment::One(target, _) => writer.assign_target(table, target),
                Assignment::Many(targets, _) => writer.assign_targets(table, targets),
            }
            writer.push(" = ");
            writer.expr(value);
        });
    }

    fn assign_targets(&mut self, table: &ObjectName, targets: &[AssignTarget]) {
        self.enclosed_if(true, |writer| {
            writer.separated(targets, ", ", |writer, target| writer.assign_target(table, target))
        });
    }

    fn assign_target(&mut self, table: &ObjectName, target: &AssignTarget) {
        self.push(self.target_column(table, &target.column));
        for step in &target.indirection {
            match step {
                Indirection::Field(name) => self.push(format!(".{}", self.field_name(name))),
                Indirection::Subscript(subscript) => self.subscript(subscript),
            }
        }
    }

    /// The current name of a column of the target table.
    fn target_column(&self, table: &ObjectName, written: &Name) -> String {
        let current = self.bound_relation(table).and_then(|(table, bound)| {
            let (id, _) = bound.columns.iter().find(|(_, name)| *name == written.text)?;
            table.column(*id)
        });
        quote_ident(current.map_or(&written.text, |column| &column.name))
    }

    fn returning(&mut self, Returning { targets, aliases, .. }: &Returning) {
        if !targets.is_empty() {
            self.clause(1, " RETURNING");
            let aliases = ["OLD", "NEW"].into_iter().zip(aliases);
            let aliases: Vec<String> = aliases
                .filter_map(|(row, alias)| Some(format!("{row} AS {}", quote_ident(&alias.as_ref()?.text))))
                .collect();
            self.push_if(!aliases.is_empty(), &format!(" WITH ({})", aliases.join(", ")));
            let outputs = self.outputs(targets);
            self.select_list(&outputs, &[]);
        }
    }
}
