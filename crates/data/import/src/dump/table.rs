//! A table of a dump, and the statements that create it.

use std::collections::{BTreeMap, BTreeSet};

use encoding_rs::UTF_8;
use sqlparser::ast::{Expr, ForeignKeyConstraint, Ident, IndexColumn, OrderBySort};

use super::counter::Counter;
use super::definition::{ColumnDefinition, Rule, TableDefinition, key_column, last_name, prefix_length};
use super::expression::{Operand, Scope, constant, is_integer, quote_name, quote_text};
use super::insert::Literal;
use super::types::{ColumnType, Contents, DeclaredType, Form};
use crate::{BaseType, Dialect, Kind, Loss, Note, TableColumn};

/// Bounds the expression of a generated column, which can double with each column that it uses.
const EXPRESSION_BYTES_MAX: usize = 64 << 10;

pub struct DumpTable {
    pub name: String,
    /// The database of MySQL that has it.
    pub(super) database: Option<String>,
    /// Set if the dump has several databases.
    pub(super) schema: Option<String>,
    pub(super) dialect: Dialect,
    /// `None` if the dump has only its rows.
    pub(super) definition: Option<TableDefinition>,
    /// For each column of the definition.
    pub(super) contents: Vec<Contents>,
    /// The columns of the table, if it exists already.
    pub(super) existing: Option<Vec<TableColumn>>,
    /// As it is before the first row.
    pub(super) counter: Option<Counter>,
    /// The generated columns whose expression the server refuses.
    pub(super) not_generated: BTreeSet<String>,
    /// A statement relies on the unique keys to discard rows.
    pub(super) resolves_conflicts: bool,
}

/// A statement that completes a table.
#[derive(Clone)]
pub struct Step {
    /// For a message.
    pub subject: String,
    /// `None` if there is no translation.
    pub sql: Option<String>,
    /// If it finds duplicates, the table has rows that the dump would have discarded.
    pub is_required: bool,
    /// What it means to leave it out. `None` if no result changes, as without a plain index.
    pub loss: Option<Loss>,
}

/// A column that values are loaded into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Destination {
    pub name: String,
    pub form: Form,
    /// These decide whether a value would be rounded or truncated.
    pub kind: Kind,
    pub base: BaseType,
    /// NULL stands for the next value of the column's sequence.
    pub has_sequence: bool,
    /// The declared type, if that is an enum or a set of MySQL.
    pub labelled: Option<DeclaredType>,
}

impl DumpTable {
    pub fn sql_name(&self) -> String {
        self.qualified(&self.name)
    }

    /// Loads the rows into a table that exists, and leaves its definition as it is.
    pub fn use_existing(&mut self, columns: Vec<TableColumn>) {
        self.existing = Some(columns);
    }

    /// The name of each generated column, and a statement that fails if the server cannot generate it. Roll that back.
    pub fn generation_probes(&self) -> Vec<(String, String)> {
        let probe =
            |(name, sql): (&str, String)| Some((name.to_owned(), self.create_with(&BTreeMap::from([(name, sql)]))?));
        self.expressions().into_iter().filter_map(probe).collect()
    }

    /// Makes a generated column an ordinary one.
    pub fn do_not_generate(&mut self, column: String) {
        self.not_generated.insert(column);
    }

    /// The values decide a column's type, but a dump may have none for a generated column. Its expression then decides whether
    /// a flag can be above 1, and whether an integer of SQLite can have a fraction.
    pub(super) fn anticipate_generated_values(&mut self) {
        let Some(table) = &self.definition else { return };
        for (position, column) in table.columns.iter().enumerate() {
            let Some(expr) = column.generated.as_ref().filter(|_| !self.contents[position].is_given) else { continue };
            let scope = self.scope();
            let Some(sql) = scope.value(expr).filter(|_| !scope.is_boolean(expr)) else { continue };
            let is_fractional = |it: &&Operand| it.sql_type == "numeric" || it.sql_type == "double precision";
            let has_fraction =
                sql.contains('.') || scope.columns.values().filter(is_fractional).any(|it| sql.contains(&it.sql));
            if scope.columns.get(&column.name).is_some_and(|it| it.sql_type == "boolean" || it.sql_type == "bigint") {
                self.contents[position].allow_numbers(has_fraction);
            }
        }
    }

    fn qualified(&self, name: &str) -> String {
        self.schema.iter().map(|schema| quote_name(schema) + ".").collect::<String>() + &quote_name(name)
    }

    /// The names of the columns of a row whose INSERT lists none. SQLite leaves out the generated ones.
    pub(super) fn implied_columns(&self, width: usize) -> Vec<String> {
        let of_existing = self.existing.iter().flatten().map(|column| (&column.name, column.is_generated()));
        let all: Vec<(&String, bool)> = match &self.definition {
            Some(table) => table.columns.iter().map(|column| (&column.name, column.generated.is_some())).collect(),
            None => of_existing.collect(),
        };
        let is_given = |(_, is_generated): &&(&String, bool)| all.len() == width || !is_generated;
        all.iter().filter(is_given).map(|(name, _)| name.to_lowercase()).collect()
    }

    /// `None` for a column that the server computes.
    pub(super) fn destination(&self, name: &str) -> Result<Option<Destination>, String> {
        let missing = || format!("table {} has no column {name}", self.name);
        let declared = self.columns().find(|(column, ..)| column.name == name);
        let has_labels = |ty: &&DeclaredType| self.dialect == Dialect::MySql && (ty.name == "enum" || ty.name == "set");
        let labelled = declared.as_ref().map(|(column, ..)| &column.ty).filter(has_labels).cloned();
        let Some(existing) = &self.existing else {
            let (column, _, ty) = declared.ok_or_else(missing)?;
            let is_generated = column.generated.is_some() && self.generations().contains_key(name);
            let kinds = [Kind::Date, Kind::Timestamp, Kind::TimestampTz];
            return Ok((!is_generated).then(|| Destination {
                name: name.to_owned(),
                kind: kinds.into_iter().find(|kind| kind.sql_type() == ty.sql).unwrap_or(Kind::Text),
                base: BaseType::default(),
                form: ty.form,
                has_sequence: false,
                labelled,
            }));
        };
        let column = existing.iter().find(|column| column.name.to_lowercase() == name).ok_or_else(missing)?;
        let form = match declared.map(|(.., ty)| ty.form) {
            _ if column.kind == Kind::Binary => Form::Binary,
            Some(Form::Bits(count)) if !column.kind.is_number() || count == 1 => Form::Bits(count),
            Some(Form::Bits(_)) => return Err(format!("column {name} of table {} must be of type bit", self.name)),
            // MySQL writes `bit(1)` as a byte, and `tinyint(1)` as a number.
            None if column.kind == Kind::Boolean && self.dialect == Dialect::MySql => Form::Bits(1),
            _ if column.kind.is_number() => Form::Number,
            _ if column.kind.is_date() => Form::Date,
            _ => Form::Text,
        };
        Ok((!column.is_generated()).then(|| Destination {
            name: column.name.clone(),
            form,
            kind: column.kind,
            base: column.base.clone(),
            has_sequence: column.sequence.is_some(),
            labelled,
        }))
    }

    fn columns(&self) -> impl Iterator<Item = (&ColumnDefinition, &Contents, ColumnType)> {
        let columns = self.definition.iter().flat_map(|table| &table.columns).zip(&self.contents);
        columns.map(|(column, contents)| (column, contents, ColumnType::of(&column.ty, contents, self.dialect)))
    }

    /// The definition, unless the table exists.
    fn new_table(&self) -> Option<&TableDefinition> {
        self.definition.as_ref().filter(|_| self.existing.is_none())
    }

    fn scope(&self) -> Scope {
        let columns = self
            .columns()
            .map(|(it, _, ty)| (it.name.clone(), Operand { sql: quote_name(&it.name), sql_type: ty.sql }));
        Scope { dialect: self.dialect, columns: columns.collect() }
    }

    /// The translations of the generated columns. One may not name another, so it gets the other's expression instead.
    fn expressions(&self) -> BTreeMap<&str, String> {
        let (mut scope, mut expressions) = (self.scope(), BTreeMap::new());
        let mut pending: Vec<_> =
            self.columns().filter_map(|(it, _, ty)| Some((it, it.generated.as_ref()?, ty.sql))).collect();
        scope.columns.retain(|name, _| pending.iter().all(|(column, ..)| column.name != *name));
        // A generated column without a type has no values that would reveal one.
        pending.retain(|(column, ..)| !column.ty.name.is_empty());
        while let Some((position, sql)) = pending.iter().enumerate().find_map(|(position, (_, expr, ty))| {
            Some((position, scope.assigned(expr, ty).filter(|sql| sql.len() <= EXPRESSION_BYTES_MAX)?))
        }) {
            let (column, _, sql_type) = pending.remove(position);
            scope.columns.insert(column.name.clone(), Operand { sql: format!("{sql}::{sql_type}"), sql_type });
            expressions.insert(column.name.as_str(), sql);
        }
        expressions
    }

    /// The expressions of the columns that the server generates.
    fn generations(&self) -> BTreeMap<&str, String> {
        self.expressions().into_iter().filter(|(name, _)| !self.not_generated.contains(*name)).collect()
    }

    pub(super) fn create_statement(&self) -> Option<String> {
        self.create_with(&self.generations())
    }

    fn create_with(&self, generations: &BTreeMap<&str, String>) -> Option<String> {
        let table = self.new_table()?;
        let column = |(column, contents, ty): (&ColumnDefinition, &Contents, ColumnType)| {
            let mut sql = format!("{} {}", quote_name(&column.name), ty.sql);
            if let Some(expr) = generations.get(column.name.as_str()) {
                sql += &format!(" GENERATED ALWAYS AS ({expr}) STORED");
            } else if let Some(start) = first_id(table, column, contents, &ty) {
                sql += &format!(" GENERATED BY DEFAULT AS IDENTITY (START WITH {start})");
            }
            sql + if column.not_null && !contents.has_null && column.generated.is_none() { " NOT NULL" } else { "" }
        };
        let key = (!table.primary_key.is_empty()).then(|| format!("PRIMARY KEY ({})", name_list(&table.primary_key)));
        let elements: Vec<String> = self.columns().map(column).chain(key).collect();
        let schema = self.schema.iter().map(|schema| format!("CREATE SCHEMA IF NOT EXISTS {}; ", quote_name(schema)));
        Some(format!("{}CREATE TABLE {} ({})", schema.collect::<String>(), self.sql_name(), elements.join(", ")))
    }

    /// Where the new table differs from the dump's.
    pub(super) fn notes(&self) -> Vec<Note> {
        let Some(table) = self.new_table() else {
            return vec![Note::info(format!("table {} exists, and only its rows were loaded", self.name))];
        };
        let (mut notes, generations, scope) = (Vec::new(), self.generations(), self.scope());
        for (column, contents, ty) in self.columns() {
            let about = |what: String| format!("column {}.{} {what}", self.name, column.name);
            let mut note = |loss: Option<Loss>, what: String| notes.push(Note { text: about(what), loss });
            if ty.is_fallback {
                note(None, format!("is declared as {}, but its values need the type {}", column.ty.name, ty.sql));
            }
            if ty.is_unknown {
                note(None, format!("has the unknown type {}, and became {}", column.ty.name, ty.sql));
            }
            if column.not_null && contents.has_null {
                note(None, "is declared NOT NULL, but has NULL values".to_owned());
            }
            if let Some(expr) = column.generated.as_ref().filter(|_| !generations.contains_key(column.name.as_str())) {
                let values = match self.not_generated.contains(&column.name) {
                    _ if contents.is_given => "has only the values that the dump has",
                    true => "stays NULL in new rows",
                    false => "is NULL in every row",
                };
                note(Some(Loss::GeneratedColumns), format!("is not computed automatically, and {values}: {expr}"));
            }
            let is_computed = generations.contains_key(column.name.as_str())
                || self.not_generated.contains(&column.name) && !contents.is_given;
            if let Some(expr) = column.generated.as_ref().filter(|_| is_computed)
                && !(is_integer(&ty.sql) && scope.has_only_integers(expr))
            {
                let what = format!("is computed by PostgreSQL's rules, so its values may change: {expr}");
                note(Some(Loss::GeneratedColumns), what);
            }
            if column.auto_increment && first_id(table, column, contents, &ty).is_none() {
                note(None, "is not filled automatically, because its type has no larger value".to_owned());
            }
        }
        notes
    }

    pub(super) fn defaults(&self) -> Vec<Step> {
        let scope = self.scope();
        let step = |(column, _, ty): (&ColumnDefinition, &Contents, ColumnType)| {
            let default = column.default.as_ref().filter(|expr| constant(expr) != Some(Literal::Null))?;
            let value = match constant(default) {
                Some(value) => ty.form.convert(value, self.dialect, UTF_8).ok().flatten().map(|it| quote_text(&it)),
                None => scope.assigned(default, &ty.sql),
            };
            let sql = value.map(|value| self.alter(&format!("ALTER {} SET DEFAULT {value}", quote_name(&column.name))));
            Some(self.step(&format!("DEFAULT {default} of column {}", column.name), sql))
        };
        self.columns().filter(|_| self.existing.is_none()).filter_map(step).collect()
    }

    /// All but the foreign keys, which need the unique indexes of other tables.
    pub(super) fn steps(&self) -> Vec<Step> {
        let Some(table) = self.new_table() else { return Vec::new() };
        let left_out = |clause: &String| {
            let is_index = ["FULLTEXT", "SPATIAL"].iter().any(|kind| clause.starts_with(kind));
            Step { loss: (!is_index).then_some(Loss::MissingRules), ..self.step(clause, None) }
        };
        let mut steps: Vec<Step> = table.left_out.iter().map(left_out).collect();
        self.columns().for_each(|(column, contents, _)| self.add_column_steps(column, contents, &mut steps));
        for rule in &table.rules {
            match rule {
                Rule::Check(expr) => {
                    let add = self.scope().condition(expr).map(|it| self.alter(&format!("ADD CHECK ({it})")));
                    steps.push(self.step(&format!("CHECK ({expr})"), add));
                }
                Rule::Index { name, unique, columns, predicate } => {
                    let keys = columns.iter().map(IndexColumn::to_string).collect::<Vec<_>>().join(", ");
                    let subject = format!("the {}index on ({keys})", if *unique { "unique " } else { "" });
                    let (is_required, loss) =
                        (*unique && self.resolves_conflicts, unique.then_some(Loss::MissingRules));
                    let mut add =
                        |sql: Option<String>| steps.push(Step { is_required, loss, ..self.step(&subject, sql) });
                    let limits_prefixes = *unique
                        && self.dialect == Dialect::MySql
                        && columns.iter().any(|key| prefix_length(key).is_some());
                    // Lookups and foreign keys need an index on the whole columns, which a primary key has already.
                    if !limits_prefixes || columns.iter().map(key_column).collect::<Vec<_>>() != table.primary_key {
                        add(self.index(name.as_deref(), *unique, columns, predicate.as_ref()));
                    }
                    if limits_prefixes {
                        add(self.prefix_index(columns));
                    }
                }
                Rule::ForeignKey(_) => {}
            }
        }
        steps
    }

    pub(super) fn foreign_keys(&self) -> Vec<Step> {
        let rules = self.new_table().into_iter().flat_map(|table| &table.rules);
        let keys = rules.filter_map(|rule| if let Rule::ForeignKey(key) = rule { Some(key) } else { None });
        keys.map(|key| self.step(&key.to_string(), Some(self.foreign_key(key)))).collect()
    }

    fn step(&self, what: &str, sql: Option<String>) -> Step {
        Step {
            subject: format!("{what} in table {}", self.name),
            sql,
            is_required: false,
            loss: Some(Loss::MissingRules),
        }
    }

    fn alter(&self, action: &str) -> String {
        format!("ALTER TABLE {} {action}", self.sql_name())
    }

    fn add_column_steps(&self, column: &ColumnDefinition, contents: &Contents, steps: &mut Vec<Step>) {
        let (name, mut add) = (quote_name(&column.name), |what: &str, loss, sql: Option<String>| {
            steps.push(Step { loss, ..self.step(&format!("{what} of column {}", column.name), sql) });
        });
        if self.not_generated.contains(&column.name) && !contents.is_given {
            let value = self.expressions().remove(column.name.as_str());
            let update = value.map(|value| format!("UPDATE {} SET {name} = {value}", self.sql_name()));
            add("the values", Some(Loss::GeneratedColumns), update);
        }
        if column.ty.name == "enum" {
            let labels = column.ty.arguments.iter().map(|label| quote_text(label)).collect::<Vec<_>>().join(", ");
            add(
                "the list of labels",
                Some(Loss::MissingRules),
                Some(self.alter(&format!("ADD CHECK ({name} IN ({labels}))"))),
            );
        }
        if let Some(text) = &column.comment {
            add(
                "the comment",
                None,
                Some(format!("COMMENT ON COLUMN {}.{name} IS {}", self.sql_name(), quote_text(text))),
            );
        }
    }

    fn index(
        &self,
        name: Option<&str>,
        unique: bool,
        keys: &[IndexColumn],
        predicate: Option<&Expr>,
    ) -> Option<String> {
        let key = |key: &IndexColumn| {
            let order = if matches!(key.column.options.sort, Some(OrderBySort::Desc)) { " DESC" } else { "" };
            let sql = match &key.column.expr {
                Expr::Function(_) if self.dialect == Dialect::MySql => quote_name(&key_column(key)),
                Expr::Identifier(_) | Expr::Value(_) => quote_name(&key_column(key)),
                expr => format!("({})", self.scope().value(expr)?),
            };
            Some(sql + order)
        };
        let keys = keys.iter().map(key).collect::<Option<Vec<_>>>()?.join(", ");
        let condition =
            predicate.map_or(Some(String::new()), |it| Some(format!(" WHERE {}", self.scope().condition(it)?)))?;
        let (unique, name) = (if unique { "UNIQUE " } else { "" }, name.map(quote_name).unwrap_or_default());
        Some(format!("CREATE {unique}INDEX {name} ON {} ({keys}){condition}", self.sql_name()))
    }

    /// A unique key of MySQL such as `name(10)` forbids two values that begin alike.
    fn prefix_index(&self, keys: &[IndexColumn]) -> Option<String> {
        let key = |key: &IndexColumn| match prefix_length(key) {
            Some(length) => Some(format!("substr({}, 1, {length})", quote_name(&key_column(key)))),
            None if matches!(key.column.expr, Expr::Identifier(_)) => Some(quote_name(&key_column(key))),
            None => self.scope().value(&key.column.expr).map(|sql| format!("({sql})")),
        };
        let keys = keys.iter().map(key).collect::<Option<Vec<_>>>()?.join(", ");
        Some(format!("CREATE UNIQUE INDEX ON {} ({keys})", self.sql_name()))
    }

    fn foreign_key(&self, key: &ForeignKeyConstraint) -> String {
        let list = |names: &[Ident]| name_list(&names.iter().map(|name| name.value.to_lowercase()).collect::<Vec<_>>());
        let target = match key.foreign_table.0.iter().filter_map(|part| part.as_ident()).collect::<Vec<_>>()[..] {
            [database, table] => [database, table].map(|name| quote_name(&name.value.to_lowercase())).join("."),
            _ => self.qualified(&last_name(&key.foreign_table)),
        };
        let clauses = [
            Some(format!("ADD FOREIGN KEY ({}) REFERENCES {target}", list(&key.columns))),
            (!key.referred_columns.is_empty()).then(|| format!("({})", list(&key.referred_columns))),
            key.on_delete.map(|action| format!("ON DELETE {action}")),
            key.on_update.map(|action| format!("ON UPDATE {action}")),
            key.characteristics.map(|deferral| deferral.to_string()),
        ];
        self.alter(&clauses.into_iter().flatten().collect::<Vec<_>>().join(" "))
    }
}

/// The next value of an automatic column, if its type has one.
fn first_id(table: &TableDefinition, column: &ColumnDefinition, contents: &Contents, ty: &ColumnType) -> Option<i128> {
    let largest: i128 = match ty.sql.as_str() {
        "smallint" => i16::MAX.into(),
        "integer" => i32::MAX.into(),
        "bigint" => i64::MAX.into(),
        _ => return None,
    };
    let next = contents.integers.map_or(1, |(_, max)| max.saturating_add(1)).max(table.next_id).max(1);
    (column.auto_increment && next <= largest).then_some(next)
}

fn name_list(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}
