//! The first pass over a dump: it collects the definitions, and what each column holds.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use encoding_rs::{Encoding, UTF_8};

use super::counter::Counter;
use super::definition::{Definition, Rule, SpelledName};
use super::insert::{Insert, InsertedRow, Literal};
use super::statements::Statement;
use super::table::{DumpTable, Step};
use super::types::Contents;
use super::{Database, Dump, is_system_table};
use crate::error::shown;
use crate::{Dialect, Error, Loss};

/// The kinds of objects whose code is in the other system's language.
const PROGRAMS: [&str; 5] = ["VIEW", "TRIGGER", "PROCEDURE", "FUNCTION", "EVENT"];

pub struct FirstPass<'a> {
    dump: &'a mut Dump,
    database: Database,
    /// What the dump has begun and must end, as a check that it is complete.
    unfinished: BTreeSet<&'static str>,
    /// The position of each table in the dump's list.
    positions: BTreeMap<(Option<String>, String), usize>,
    /// By the position of the table.
    counters: BTreeMap<usize, Counter>,
    /// The name of each table as its definition spells it, by its position.
    spellings: BTreeMap<usize, String>,
    /// The positions of the tables that have rows, and of those that were dropped.
    filled: BTreeSet<usize>,
    dropped: BTreeSet<usize>,
    has_time_zone: bool,
    has_rows: bool,
    /// The user or a byte order mark has decided the encoding.
    is_encoding_given: bool,
    /// `mysqldump` switches to UTF-8 around each definition, whatever the encoding of the rows is.
    has_utf8_definitions: bool,
    /// A character may end with the byte of a backslash, which the dump then does not escape.
    may_hide_backslashes: bool,
    /// The settings in effect under which rows would be misread, each with its error.
    unsupported_settings: BTreeMap<&'static str, Error>,
}

impl FirstPass<'_> {
    pub fn run(dump: &mut Dump) -> Result<(), Error> {
        let mut statements = dump.statements()?;
        let (unfinished, positions, counters, unsupported_settings) = Default::default();
        let is_encoding_given = dump.encoding.is_some();
        let mut pass = FirstPass {
            dump,
            database: Database::default(),
            unfinished,
            positions,
            counters,
            spellings: BTreeMap::new(),
            filled: BTreeSet::new(),
            dropped: BTreeSet::new(),
            has_time_zone: false,
            has_rows: false,
            is_encoding_given,
            has_utf8_definitions: false,
            may_hide_backslashes: false,
            unsupported_settings,
        };
        while let Some(statement) = statements.next()? {
            pass.add(statement)?;
        }
        pass.finish()
    }

    fn add(&mut self, statement: Statement) -> Result<(), Error> {
        self.check_backslashes(&statement)?;
        let words = statement.keywords();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let understood = match words[..] {
            ["USE", ..] => Database::of(&statement).map(|database| self.enter(database)),
            ["SET", ..] => statement.keywords_of_parts().iter().try_for_each(|words| self.set(&statement, words)),
            _ if self.database.is_system => Some(()),
            ["INSERT" | "REPLACE", ..] => return self.add_rows(Insert::parse(statement, self.dump.dialect)?),
            // These set up a replica of the dumped server.
            ["CHANGE" | "START" | "STOP" | "RESET", "MASTER" | "SLAVE" | "REPLICA" | "REPLICATION" | "ALL", ..] => {
                Some(())
            }
            ["BEGIN" | "START", ..] => self.track("COMMIT", true),
            ["COMMIT", ..] => self.track("COMMIT", false),
            ["ROLLBACK", ..] => {
                return Err(Error::Unreadable("it ends with ROLLBACK: its writer has failed".to_owned()));
            }
            ["PRAGMA" | "LOCK" | "UNLOCK" | "ANALYZE" | "FLUSH", ..]
            | ["CREATE" | "ALTER", "DATABASE" | "SCHEMA", ..]
            | ["DELETE", "FROM", "SQLITE_SEQUENCE"]
            | ["DO" | "SELECT", "SETVAL", ..]
            | ["ALTER", "TABLE", .., "DISABLE" | "ENABLE", "KEYS"] => Some(()),
            ["DROP", kind @ ("TABLE" | "TABLES" | "INDEX" | "DATABASE" | "SCHEMA"), ..] => {
                self.drop_objects(&statement, kind)
            }
            ["DROP", ..] => Some(()),
            ["CREATE" | "ALTER", ..] => return self.define(&statement, &words),
            _ => None,
        };
        understood.ok_or_else(|| unsupported(&statement))
    }

    fn decode<'s>(&self, statement: &'s Statement) -> Cow<'s, str> {
        let is_utf8 = self.has_utf8_definitions && std::str::from_utf8(&statement.text).is_ok();
        let encoding = if is_utf8 { UTF_8 } else { self.dump.encoding() };
        encoding.decode_without_bom_handling(&statement.text).0
    }

    /// Fails if a part of a character would be taken for an escape.
    fn check_backslashes(&self, statement: &Statement) -> Result<(), Error> {
        let count = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == b'\\').count();
        if self.may_hide_backslashes && count(self.decode(statement).as_bytes()) != count(&statement.text) {
            return Err(Error::Unreadable(format!(
                "line {}: a character of the statement ends with the byte of a backslash; \
                 write the dump with --default-character-set=utf8mb4",
                statement.line
            )));
        }
        Ok(())
    }

    fn enter(&mut self, database: Database) {
        if let Some(name) = database.name.as_deref().filter(|_| database.is_system) {
            self.leave_out("system database", name);
        }
        self.database = database;
    }

    fn track(&mut self, end: &'static str, is_open: bool) -> Option<()> {
        if is_open {
            self.unfinished.insert(end);
        } else {
            self.unfinished.remove(end);
        }
        Some(())
    }

    /// A dump changes settings around its triggers and events, so most of them matter only once rows follow.
    fn set(&mut self, statement: &Statement, words: &[String]) -> Option<()> {
        const RESTORE: &str = "SET SQL_MODE=@OLD_SQL_MODE";
        let words = words.iter().map(|word| word.trim_start_matches("@@"));
        let words: Vec<&str> = words.skip_while(|word| ["SET", "SESSION", "LOCAL"].contains(word)).collect();
        let (setting, is_supported) = match words[..] {
            ["@OLD_SQL_MODE", ..] => return self.track(RESTORE, true),
            ["SQL_MODE", ..] => {
                if words.contains(&"@OLD_SQL_MODE") {
                    self.unfinished.remove(RESTORE);
                }
                ("SQL_MODE", !words.contains(&"NO_BACKSLASH_ESCAPES"))
            }
            ["TIME_ZONE", "00" | "0", "00"] | ["TIME_ZONE", "UTC"] => {
                self.has_time_zone = true;
                ("TIME_ZONE", true)
            }
            ["TIME_ZONE", ..] => ("TIME_ZONE", words.iter().any(|word| word.starts_with('@'))),
            ["AUTO_INCREMENT_INCREMENT" | "AUTO_INCREMENT_OFFSET", "1"] => return Some(()),
            ["INSERT_ID" | "AUTO_INCREMENT_INCREMENT" | "AUTO_INCREMENT_OFFSET", ..] => ("AUTO_INCREMENT", false),
            ["CHARACTER_SET_CLIENT", name, ..] => {
                self.has_utf8_definitions = name.starts_with("UTF8");
                return Some(());
            }
            ["NAMES", name, ..] if self.is_encoding_given => {
                self.may_hide_backslashes = matches!(name, "SJIS" | "CP932" | "GBK" | "GB18030" | "BIG5");
                return Some(());
            }
            ["NAMES", name, ..] if name != "BINARY" => {
                let encoding = match name.starts_with("UTF8") {
                    true => None,
                    false => Some(Encoding::for_label(name.as_bytes()).filter(|it| it.is_single_byte())?),
                };
                if !self.has_rows {
                    self.dump.encoding = encoding;
                }
                ("NAMES", self.dump.encoding == encoding)
            }
            _ => return Some(()),
        };
        if is_supported {
            self.unsupported_settings.remove(setting);
        } else {
            self.unsupported_settings.insert(setting, unsupported(statement));
        }
        Some(())
    }

    fn define(&mut self, statement: &Statement, words: &[&str]) -> Result<(), Error> {
        let text = self.decode(statement);
        let kind = words.iter().find(|word| ["TABLE", "INDEX", "SEQUENCE"].contains(word) || PROGRAMS.contains(word));
        let kind = kind.ok_or_else(|| unsupported(statement))?.to_lowercase();
        let definition = Definition::tokenize(&text, self.dump.dialect)
            .map_err(|why| Error::Unreadable(format!("line {}: {why}", statement.line)))?;
        let name = definition.name_after(&kind).ok_or_else(|| unsupported(statement))?;
        let understood = match (words[0], words[1], kind.as_str()) {
            _ if kind == "table" && is_system_table(self.dump.dialect, &name) => Some(()),
            ("CREATE", "TABLE", _) => self.create_table(&definition),
            ("ALTER", "TABLE", _) => {
                let position = self.position(&name);
                self.dump.tables[position].definition.as_mut().and_then(|table| definition.alter_table(table))
            }
            ("CREATE", _, "index") if let Some((table, index)) = definition.create_index() => {
                let position = self.position(&table);
                self.dump.tables[position].definition.as_mut().map(|table| table.rules.push(index))
            }
            ("CREATE", ..) => {
                // Older versions of mysqldump first write a table in the place of each view.
                if kind == "view"
                    && let Some(table) = definition.object_after("view").and_then(|view| self.find(&view))
                {
                    self.positions.retain(|_, position| *position != table);
                }
                self.leave_out(&kind, &name);
                Some(())
            }
            _ => None,
        };
        understood.ok_or_else(|| unsupported(statement))
    }

    /// A dump drops each object before it creates it, which needs no action. `None` if the statement would remove rows
    /// that the dump has loaded.
    fn drop_objects(&mut self, statement: &Statement, kind: &str) -> Option<()> {
        let text = self.decode(statement);
        let definition = Definition::tokenize(&text, self.dump.dialect).ok()?;
        for object in definition.objects_after(kind)? {
            let name = object.spelling.to_lowercase();
            let positions: Vec<usize> = match kind {
                "INDEX" => return self.drop_index(&name, definition.name_after("on")),
                "TABLE" | "TABLES" => self.find(&object).into_iter().collect(),
                _ => {
                    self.positions.iter().filter(|(key, _)| key.0.as_ref() == Some(&name)).map(|(_, it)| *it).collect()
                }
            };
            if positions.iter().any(|position| self.filled.contains(position)) {
                return None;
            }
            self.dropped.extend(positions);
        }
        Some(())
    }

    /// MySQL names the table too. The names of its keys are not kept, so they cannot be dropped.
    fn drop_index(&mut self, index: &str, table: Option<String>) -> Option<()> {
        if let Some(table) = table {
            return (!self.positions.contains_key(&(self.database.name.clone(), table))).then_some(());
        }
        for table in self.dump.tables.iter_mut().filter_map(|table| table.definition.as_mut()) {
            table.rules.retain(|rule| !matches!(rule, Rule::Index { name: Some(name), .. } if name == index));
        }
        Some(())
    }

    fn create_table(&mut self, definition: &Definition) -> Option<()> {
        let spelling = definition.object_after("table")?.spelling;
        let (name, definition) = definition.create_table()?;
        let position = self.position(&name);
        self.spellings.insert(position, spelling);
        let table = &mut self.dump.tables[position];
        table.contents = vec![Contents::default(); definition.columns.len()];
        table.counter = Counter::of(&definition);
        self.counters.extend(table.counter.clone().map(|counter| (position, counter)));
        // Two tables of MySQL may differ only in the case of their names.
        table.definition.replace(definition).is_none().then_some(())
    }

    fn leave_out(&mut self, kind: &str, name: &str) {
        let subject = format!("{kind} {name}");
        if !self.dump.left_out.iter().any(|step| step.subject == subject) {
            // A statement that needs a missing view or routine fails.
            let loss = matches!(kind, "trigger" | "event").then_some(Loss::MissingRules);
            self.dump.left_out.push(Step { subject, sql: None, is_required: false, loss });
        }
    }

    /// The position of a table. In MySQL, another spelling names another object.
    fn find(&self, object: &SpelledName) -> Option<usize> {
        let database = self.database.name.as_ref().map(|current| object.qualifier.as_ref().unwrap_or(current).clone());
        let position = *self.positions.get(&(database, object.spelling.to_lowercase()))?;
        let is_same = self.spellings.get(&position).is_none_or(|spelling| *spelling == object.spelling);
        (is_same || self.dump.dialect == Dialect::Sqlite).then_some(position)
    }

    /// A table that has no definition yet is added.
    fn position(&mut self, name: &str) -> usize {
        let (database, tables) = (self.database.name.clone(), &mut self.dump.tables);
        *self.positions.entry((database.clone(), name.to_owned())).or_insert_with(|| {
            let (name, dialect, contents) = (name.to_owned(), self.dump.dialect, Vec::new());
            tables.push(DumpTable {
                name,
                database,
                schema: None,
                dialect,
                definition: None,
                contents,
                existing: None,
                counter: None,
                not_generated: BTreeSet::new(),
                resolves_conflicts: false,
            });
            tables.len() - 1
        })
    }

    fn add_rows(&mut self, mut insert: Insert) -> Result<(), Error> {
        if let Some((_, error)) = self.unsupported_settings.pop_first() {
            return Err(error);
        }
        self.has_rows = true;
        let position = (!is_system_table(self.dump.dialect, &insert.table)).then(|| self.position(&insert.table));
        if let Some(position) = position {
            self.filled.insert(position);
            self.dump.tables[position].resolves_conflicts |= insert.resolves_conflicts;
        }
        let (mut columns, mut automatic) = (None::<Vec<Option<usize>>>, None);
        while let Some(InsertedRow { mut values, .. }) = insert.next_row()? {
            let Some(position) = position else {
                self.add_internal_row(&insert.table, &values);
                continue;
            };
            let table = &mut self.dump.tables[position];
            let Some(definition) = &table.definition else { continue };
            let columns = columns.get_or_insert_with(|| {
                let mut names = insert.columns.clone().unwrap_or_else(|| table.implied_columns(values.len()));
                automatic = table.counter.as_ref().map(|counter| counter.position_in(&mut names));
                names.iter().map(|name| definition.columns.iter().position(|column| column.name == *name)).collect()
            });
            if let Some((counter, automatic)) = self.counters.get_mut(&position).zip(automatic) {
                counter.fill(&mut values, automatic);
            }
            for (column, value) in columns.iter().zip(&values).filter_map(|(column, value)| Some(((*column)?, value))) {
                let value = if super::is_null(value, &self.dump.nulls) { &Literal::Null } else { value };
                table.contents[column].note(value, &definition.columns[column].ty, table.dialect);
            }
        }
        Ok(())
    }

    /// SQLite writes its counters and its virtual tables as rows of its own tables.
    fn add_internal_row(&mut self, table: &str, values: &[Literal]) {
        let name = |bytes| String::from_utf8_lossy(bytes).to_lowercase();
        match (table, values) {
            ("sqlite_sequence", [Literal::Text(table), Literal::Number(last)]) => {
                let position = self.positions.get(&(None, name(table)));
                if let Some(table) = position.and_then(|position| self.dump.tables[*position].definition.as_mut()) {
                    table.next_id = i128::from(last.parse::<i64>().unwrap_or(0)) + 1;
                }
            }
            ("sqlite_schema" | "sqlite_master", [_, Literal::Text(table), ..]) => {
                self.leave_out("virtual table", &name(table));
            }
            _ => {}
        }
    }

    fn finish(self) -> Result<(), Error> {
        if let Some(end) = self.unfinished.first() {
            return Err(Error::Unreadable(format!("it is incomplete: its final {end} is missing")));
        }
        let (kept, dump) = (&self.positions.into_values().collect::<BTreeSet<usize>>() - &self.dropped, self.dump);
        let tables = std::mem::take(&mut dump.tables).into_iter().enumerate();
        dump.tables = tables.filter(|(position, _)| kept.contains(position)).map(|(_, table)| table).collect();
        dump.tables.iter_mut().for_each(DumpTable::anticipate_generated_values);
        if dump.tables.iter().any(|table| table.database != dump.tables[0].database) {
            dump.tables.iter_mut().for_each(|table| table.schema.clone_from(&table.database));
        }
        let mut columns = dump.tables.iter().filter_map(|table| table.definition.as_ref()).flat_map(|it| &it.columns);
        dump.assumes_utc =
            dump.dialect == Dialect::MySql && !self.has_time_zone && columns.any(|it| it.ty.name == "timestamp");
        if dump.tables.is_empty() { Err(Error::Unreadable("it has no tables".to_owned())) } else { Ok(()) }
    }
}

fn unsupported(statement: &Statement) -> Error {
    let text = String::from_utf8_lossy(&statement.text[..statement.text.len().min(400)]);
    Error::Unreadable(format!("line {}: the statement {} cannot be translated", statement.line, shown(&text)))
}
