//! The options of `wal2json`, and the tables and messages that they select.

use catalog::{Catalog, IndexDescriptor, Table};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::publish::plugin::{PluginOptions, flag};
use crate::stream::Selection;

const ACTIONS: [&str; 4] = ["insert", "update", "delete", "truncate"];

#[derive(Default)]
pub(super) struct Options {
    pub database: Oid,
    /// Format 2 has a JSON object for each change, and format 1 one for each transaction.
    pub is_format_2: bool,
    pub include: Included,
    pub has_numbers_as_strings: bool,
    pub is_pretty: bool,
    pub writes_chunks: bool,
    actions: Option<Vec<String>>,
    added_tables: Option<Vec<TablePattern>>,
    filtered_tables: Vec<TablePattern>,
    added_prefixes: Vec<String>,
    filtered_prefixes: Vec<String>,
}

/// The options whose names begin with `include-`.
#[derive(Default)]
pub(super) struct Included {
    pub transaction: bool,
    pub xids: bool,
    pub timestamp: bool,
    pub origin: bool,
    pub lsn: bool,
    pub schemas: bool,
    pub types: bool,
    pub typmod: bool,
    pub type_oids: bool,
    pub domain_data_type: bool,
    pub column_positions: bool,
    pub not_null: bool,
    pub default: bool,
    pub pk: bool,
}

/// A schema and a table. `None` matches every name.
type TablePattern = [Option<String>; 2];

impl Options {
    pub fn parse(database: Oid, given: &PluginOptions) -> SqlResult<Options> {
        let include = Included { transaction: true, schemas: true, types: true, typmod: true, ..Included::default() };
        let mut options = Options { database, include, ..Options::default() };
        given.iter().try_for_each(|(name, value)| options.set(name, value.as_deref()))?;
        Ok(options)
    }

    fn set(&mut self, name: &str, value: Option<&str>) -> SqlResult<()> {
        let text = value.unwrap_or_default();
        let malformed =
            |state| SqlError::new(state, format!("could not parse value \"{text}\" for parameter \"{name}\""));
        let invalid = || malformed(sqlstate::INVALID_PARAMETER_VALUE);
        if let Some(switch) = self.switch(name) {
            *switch = flag(value).ok_or_else(invalid)?;
            return Ok(());
        }
        let items = || split(text, ',').filter(|item| !item.is_empty());
        let patterns =
            || items().map(pattern).collect::<Option<Vec<_>>>().ok_or_else(|| malformed(sqlstate::INVALID_NAME));
        match name {
            "format-version" => match text.parse::<i32>().map_err(|_| invalid())? {
                version @ (1 | 2) => self.is_format_2 = version == 2,
                version => return Err(SqlError::not_supported(format!("format-version {version} of wal2json"))),
            },
            "actions" if items().all(|item| ACTIONS.contains(&item)) => {
                self.actions = Some(items().map(unescape).collect())
            }
            "actions" => return Err(invalid()),
            "add-tables" => self.added_tables = Some(patterns()?),
            "filter-tables" => self.filtered_tables = patterns()?,
            "add-msg-prefixes" => self.added_prefixes = items().map(unescape).collect(),
            "filter-msg-prefixes" => self.filtered_prefixes = items().map(unescape).collect(),
            "filter-origins" => return Err(SqlError::not_supported("filtering by replication origin")),
            _ => {
                let message = format!("option \"{name}\" = \"{}\" is unknown", value.unwrap_or("(null)"));
                return Err(SqlError::invalid_parameter(message));
            }
        }
        Ok(())
    }

    fn switch(&mut self, name: &str) -> Option<&mut bool> {
        Some(match name {
            "include-transaction" => &mut self.include.transaction,
            "include-xids" => &mut self.include.xids,
            "include-timestamp" => &mut self.include.timestamp,
            "include-origin" => &mut self.include.origin,
            "include-lsn" => &mut self.include.lsn,
            "include-schemas" => &mut self.include.schemas,
            "include-types" => &mut self.include.types,
            "include-typmod" => &mut self.include.typmod,
            "include-type-oids" => &mut self.include.type_oids,
            "include-domain-data-type" => &mut self.include.domain_data_type,
            "include-column-positions" => &mut self.include.column_positions,
            "include-not-null" => &mut self.include.not_null,
            "include-default" => &mut self.include.default,
            "include-pk" => &mut self.include.pk,
            "numeric-data-types-as-string" => &mut self.has_numbers_as_strings,
            "pretty-print" => &mut self.is_pretty,
            "write-in-chunks" => &mut self.writes_chunks,
            _ => return None,
        })
    }

    pub fn sends_action(&self, action: &str) -> bool {
        self.actions.as_ref().is_none_or(|actions| actions.iter().any(|it| it == action))
    }

    pub fn sends_prefix(&self, prefix: &str) -> bool {
        let is_in = |prefixes: &[String]| prefixes.iter().any(|it| it == prefix);
        !is_in(&self.filtered_prefixes) && (self.added_prefixes.is_empty() || is_in(&self.added_prefixes))
    }
}

impl Selection for Options {
    fn tables(&self, catalog: &Catalog) -> SqlResult<Vec<Table>> {
        let is_selected = |table: &&Table| {
            let names: [&str; 2] = [catalog.schema_name(table.schema), &table.name];
            let matches = |pattern: &TablePattern| {
                pattern.iter().zip(names).all(|(wanted, name)| wanted.as_ref().is_none_or(|wanted| wanted == name))
            };
            table.is_publishable()
                && !self.filtered_tables.iter().any(matches)
                && self.added_tables.as_ref().is_none_or(|added| added.iter().any(matches))
        };
        Ok(catalog.relations(self.database).into_iter().filter(is_selected).cloned().collect())
    }

    fn enforces(&self, _: &Catalog, _: &Table, _: &IndexDescriptor) -> bool {
        true
    }

    fn notes(&self) -> Option<Oid> {
        Some(self.database)
    }
}

/// Splits at the separators that no backslash protects.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_escaped = false;
    let separates = move |next: char| {
        let was_escaped = is_escaped;
        is_escaped = !was_escaped && next == '\\';
        !was_escaped && next == separator
    };
    text.split(separates).map(|item| if item.ends_with("\\ ") { item.trim_start() } else { item.trim() })
}

fn unescape(text: &str) -> String {
    let mut rest = text.chars();
    std::iter::from_fn(|| rest.next().and_then(|next| if next == '\\' { rest.next() } else { Some(next) })).collect()
}

fn pattern(text: &str) -> Option<TablePattern> {
    split(text, '.').map(|name| (name != "*").then(|| unescape(name))).collect::<Vec<_>>().try_into().ok()
}
