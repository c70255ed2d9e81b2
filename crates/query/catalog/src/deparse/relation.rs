//! The definitions of the parts of a relation: constraints, indexes, triggers and partition bounds.

use types::Oid;

use super::Deparser;
use super::constant::quoted;
use crate::descriptor::*;
use crate::quote::quote_ident;

fn column_list(table: &TableDescriptor, columns: &[ColumnId]) -> String {
    join(columns.iter().filter_map(|id| table.column(*id)).map(|column| quote_ident(&column.name)))
}

pub(super) fn join(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().collect::<Vec<_>>().join(", ")
}

/// The text of a clause if `is_present`.
pub(super) fn clause(is_present: bool, text: &str) -> &str {
    if is_present { text } else { "" }
}

fn deferral(deferrable: bool, initially_deferred: bool) -> String {
    [clause(deferrable, " DEFERRABLE"), clause(initially_deferred, " INITIALLY DEFERRED")].concat()
}

fn validity(validated: bool, not_enforced: bool) -> &'static str {
    if not_enforced { " NOT ENFORCED" } else { clause(!validated, " NOT VALID") }
}

/// The columns on one side of a foreign key.
fn key_list(table: &TableDescriptor, columns: &[ColumnId], has_period: bool) -> String {
    match columns.split_last().filter(|_| has_period) {
        Some((period, others)) => format!("{}, PERIOD {}", column_list(table, others), column_list(table, &[*period])),
        None => column_list(table, columns),
    }
}

fn include_clause(table: &TableDescriptor, index: &IndexDescriptor) -> String {
    if index.include.is_empty() { String::new() } else { format!(" INCLUDE ({})", column_list(table, &index.include)) }
}

fn with_clause(index: &IndexDescriptor) -> String {
    let value = |value: &String| if quote_ident(value) == *value { value.clone() } else { quoted(value) };
    let options = join(index.all_options().iter().map(|(name, text)| format!("{}={}", quote_ident(name), value(text))));
    if options.is_empty() { options } else { format!(" WITH ({options})") }
}

impl Deparser<'_> {
    /// `pg_get_constraintdef`.
    pub fn constraint_definition(self, oid: Oid) -> Option<String> {
        let with_attributes = |text: String, check: &CheckDescriptor| {
            text + clause(check.no_inherit, " NO INHERIT") + validity(check.validated, check.not_enforced)
        };
        let check = |condition: String, check: &CheckDescriptor| with_attributes(format!("CHECK ({condition})"), check);
        match self.catalog.implied_not_null(self.path.database, oid) {
            Some(ObjectId::Column { table, column }) => {
                return Some(format!("NOT NULL {}", column_list(self.catalog.table(table)?, &[column])));
            }
            Some(_) => return Some("NOT NULL".to_owned()),
            None => {}
        }
        let Some(table) = self.catalog.constraint(oid) else {
            let (_, found) = self.catalog.domain_constraint(oid)?;
            return Some(check(self.value_expression(&found.condition), found));
        };
        if let Some(found) = table.checks.iter().find(|check| check.oid == oid) {
            if found.not_null {
                return Some(with_attributes(format!("NOT NULL {}", column_list(table, &found.columns)), found));
            }
            return Some(check(self.expression(&found.condition, table), found));
        }
        if let Some(index) = table.indexes.iter().find(|index| index.constraint == Some(oid)) {
            return Some(self.index_constraint(table, index) + &deferral(index.deferrable, index.initially_deferred));
        }
        if let Some(trigger) = table.triggers.iter().find(|trigger| trigger.constraint == Some(oid)) {
            return Some(format!("TRIGGER{}", deferral(trigger.deferrable, trigger.initially_deferred)));
        }
        self.foreign_key(table, table.foreign_keys.iter().find(|key| key.oid == oid)?)
    }

    fn index_constraint(self, table: &TableDescriptor, index: &IndexDescriptor) -> String {
        let include = include_clause(table, index);
        if index.exclusion.is_empty() || index.without_overlaps {
            let kind = if index.primary { "PRIMARY KEY" } else { "UNIQUE" };
            let columns: Vec<ColumnId> = index.columns.iter().map(|part| part.column).collect();
            let nulls = clause(index.nulls_not_distinct, " NULLS NOT DISTINCT");
            let overlaps = clause(index.without_overlaps, " WITHOUT OVERLAPS");
            return format!("{kind}{nulls} ({}{overlaps}){include}", column_list(table, &columns));
        }
        let element = |(part, operator): (&IndexColumn, &Oid)| {
            format!(
                "{} WITH {}",
                self.index_element(table, index, part),
                self.operator_symbol(*operator).unwrap_or_default()
            )
        };
        let elements = join(index.columns.iter().zip(&index.exclusion).map(element));
        let predicate =
            index.predicate.as_ref().map(|predicate| format!(" WHERE ({})", self.expression(predicate, table)));
        format!(
            "EXCLUDE USING {} ({elements}){include}{}{}",
            index.method.name(),
            with_clause(index),
            predicate.unwrap_or_default()
        )
    }

    fn foreign_key(self, table: &TableDescriptor, key: &ForeignKeyDescriptor) -> Option<String> {
        let target = self.catalog.table(key.target)?;
        let (own, theirs) =
            (key_list(table, &key.columns, key.period), key_list(target, &key.target_columns, key.period));
        let mut out = format!("FOREIGN KEY ({own}) REFERENCES {}({theirs})", self.relation_name(target));
        out += clause(key.match_full, " MATCH FULL");
        for (event, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
            if action != ReferentialAction::NoAction {
                out += &format!(" ON {event} {}", action_keywords(action));
            }
        }
        if !key.delete_set_columns.is_empty() {
            out += &format!(" ({})", column_list(table, &key.delete_set_columns));
        }
        Some(out + &deferral(key.deferrable, key.initially_deferred) + validity(key.validated, key.not_enforced))
    }

    /// The name of a table in a statement that creates one of its parts.
    fn target_name(self, table: &TableDescriptor) -> String {
        if self.pretty { self.relation_name(table) } else { self.catalog.qualified_name(table.schema, &table.name) }
    }

    /// `pg_get_indexdef`.
    pub fn index_definition(self, table: &TableDescriptor, index: &IndexDescriptor) -> String {
        let elements = join(index.columns.iter().map(|part| self.index_element(table, index, part)));
        let predicate =
            index.predicate.as_ref().map(|predicate| format!(" WHERE {}", self.expression(predicate, table)));
        format!(
            "CREATE {}INDEX {} ON {}{} USING {} ({elements}){}{}{}{}",
            clause(index.unique || index.without_overlaps, "UNIQUE "),
            quote_ident(&index.name),
            clause(table.partition_scheme().is_some(), "ONLY "),
            self.target_name(table),
            index.method.name(),
            include_clause(table, index),
            clause(index.nulls_not_distinct, " NULLS NOT DISTINCT"),
            with_clause(index),
            predicate.unwrap_or_default(),
        )
    }

    /// The key part or included column at a position, from 0, without its options.
    pub fn index_column(self, table: &TableDescriptor, index: &IndexDescriptor, position: usize) -> Option<String> {
        match index.columns.get(position) {
            Some(part) => Some(self.key_value(table, part, index.expression(part))),
            None => Some(column_list(table, &[*index.include.get(position - index.columns.len())?])),
        }
    }

    pub(super) fn key_value(
        self,
        table: &TableDescriptor,
        part: &IndexColumn,
        expression: Option<&StoredExpr>,
    ) -> String {
        expression
            .map_or_else(|| column_list(table, &[part.column]), |expression| self.key_expression(expression, table))
    }

    /// A key part with its collation and operator class, unless those are the defaults.
    fn key_part(
        self,
        table: &TableDescriptor,
        part: &IndexColumn,
        expression: Option<&StoredExpr>,
        method: IndexMethod,
    ) -> String {
        let (part, expression) = &part.as_written(expression);
        let expression = expression.as_ref();
        let mut out = self.key_value(table, part, expression);
        let ty = table.key_type(part, expression);
        if let Some(name) =
            part.collation.filter(|oid| *oid != ty.collation.oid()).and_then(|oid| self.collation_name(oid))
        {
            out += &format!(" COLLATE {name}");
        }
        let default = OperatorClass::default_for(method, ty).map(|class| class.oid);
        if let Some(class) = part.operator_class.filter(|oid| Some(*oid) != default).and_then(OperatorClass::by_oid) {
            out += &format!(" {}", self.operator_class_name(class));
        }
        out
    }

    fn index_element(self, table: &TableDescriptor, index: &IndexDescriptor, part: &IndexColumn) -> String {
        let order = match (part.descending, part.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        self.key_part(table, part, index.expression(part), index.method) + order
    }

    /// `pg_get_triggerdef`.
    pub fn trigger_definition(self, table: &TableDescriptor, trigger: &TriggerDescriptor) -> String {
        let mut events = trigger.events.clone();
        events.sort_unstable();
        let event = |event: TriggerEvent| match event {
            TriggerEvent::Update if !trigger.columns.is_empty() => {
                format!("UPDATE OF {}", column_list(table, &trigger.columns))
            }
            event => event.sql().to_owned(),
        };
        let events = events.into_iter().map(event).collect::<Vec<_>>().join(" OR ");
        let (kind, name) = (clause(trigger.constraint.is_some(), "CONSTRAINT "), quote_ident(&trigger.name));
        let mut out =
            format!("CREATE {kind}TRIGGER {name} {} {events} ON {} ", trigger.timing.sql(), self.target_name(table));
        if let Some(referenced) = trigger.referenced_table.and_then(|oid| self.catalog.table(oid)) {
            out += &format!("FROM {} ", self.relation_name(referenced));
        }
        if trigger.constraint.is_some() {
            let timing = if trigger.initially_deferred { "DEFERRED" } else { "IMMEDIATE" };
            out += &format!("{}DEFERRABLE INITIALLY {timing} ", clause(!trigger.deferrable, "NOT "));
        }
        out += clause(trigger.old_table.is_some() || trigger.new_table.is_some(), "REFERENCING ");
        for (keyword, name) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
            out.extend(name.as_ref().map(|name| format!("{keyword} TABLE AS {} ", quote_ident(name))));
        }
        out += if trigger.for_each_row { "FOR EACH ROW " } else { "FOR EACH STATEMENT " };
        out.extend(trigger.condition.as_ref().map(|when| format!("WHEN ({}) ", self.trigger_condition(when, table))));
        out + &self.trigger_action(trigger)
    }

    /// `EXECUTE FUNCTION …`.
    pub fn trigger_action(self, trigger: &TriggerDescriptor) -> String {
        let arguments = join(trigger.arguments.iter().map(|argument| quoted(argument)));
        format!("EXECUTE FUNCTION {}({arguments})", self.function_name(trigger.function).unwrap_or_default())
    }

    /// `pg_get_partkeydef`.
    pub fn partition_key(self, table: &TableDescriptor) -> Option<String> {
        let scheme = table.partition_scheme()?;
        let (strategy, method) = match scheme.strategy {
            PartitionStrategy::Range => ("RANGE", IndexMethod::BTree),
            PartitionStrategy::List => ("LIST", IndexMethod::BTree),
            PartitionStrategy::Hash => ("HASH", IndexMethod::Hash),
        };
        let parts = scheme.columns.iter().map(|part| self.key_part(table, part, scheme.expression(part), method));
        Some(format!("{strategy} ({})", join(parts)))
    }
}

/// The keywords of a foreign key's action.
pub fn action_keywords(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    }
}
