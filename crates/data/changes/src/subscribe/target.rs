//! The statements that apply the changes of one published table to its local table.
//!
//! Unless the publisher has REPLICA IDENTITY FULL, updates and deletes of a partitioned table need a key on that table,
//! not only on its partitions.

use std::collections::BTreeSet;

use bytes::Bytes;
use catalog::{Catalog, Deparser, Identity, ReplicaIdentity, SearchPath, TableDescriptor};
use postgres_protocol::escape::escape_identifier;
use sqlstate::SqlResult;
use types::{Oid, SqlType, TypeCategory};

use super::connection::violation;
use super::message::{Relation, Tuple, Value};
use super::session::{local_columns, unfit};

pub struct Target {
    pub table: Oid,
    /// As SQL.
    name: String,
    is_partitioned: bool,
    /// One for each published column.
    columns: Vec<Column>,
    /// Without it, the table takes only inserts.
    key: SqlResult<Key>,
    /// The columns that the publisher does not have, as SQL.
    own_columns: Vec<String>,
}

struct Column {
    /// As SQL.
    name: String,
    ty: Oid,
    type_name: String,
    /// Its type rounds a value to a precision or a scale, so a stored key may differ from the publisher's.
    rounds: bool,
    /// For the type of an extension, the schema of its operators as SQL. The session's search path is empty.
    operator_schema: Option<String>,
    /// GENERATED ALWAYS AS IDENTITY, which UPDATE cannot assign.
    is_fixed: bool,
}

/// How a row is found.
enum Key {
    /// By the published columns at these positions, which are unique.
    Unique(Vec<usize>),
    /// By all columns. Only one of several equal rows is changed.
    WholeRow,
}

/// What decides the text of a statement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shape {
    Insert,
    /// The positions of the columns that keep their value.
    Update(BTreeSet<usize>),
    /// An update as a DELETE and an INSERT, which can assign identity columns.
    Replace(BTreeSet<usize>),
    Delete,
}

impl Target {
    pub fn new(catalog: &Catalog, table: &TableDescriptor, relation: &Relation) -> SqlResult<Target> {
        let local = local_columns(table, &relation.schema, relation.columns.iter().map(|(name, _)| name))?;
        let path = SearchPath::empty(table.database);
        let columns = local.iter().map(|column| Column {
            name: escape_identifier(&column.name),
            ty: column.ty.oid,
            type_name: Deparser::new(catalog, &path).type_name(column.ty),
            rounds: rounds(column.ty),
            operator_schema: catalog
                .type_identity(table.database, column.ty.oid)
                .filter(|_| column.ty.oid.is_extension_type() && column.ty.element().is_none())
                .map(|(schema, _)| escape_identifier(catalog.schema_name(schema))),
            is_fixed: catalog.with_inherited_identity(table, column).map_or(column.identity, |it| it.identity)
                == Some(Identity::Always),
        });
        let own =
            table.visible_columns().filter(|it| it.generated.is_none() && !local.iter().any(|local| local.id == it.id));
        Ok(Target {
            table: table.oid,
            name: format!("{}.{}", escape_identifier(&relation.schema), escape_identifier(&relation.name)),
            is_partitioned: table.partition_scheme().is_some(),
            columns: columns.collect(),
            key: find_key(table, relation),
            own_columns: own.map(|column| escape_identifier(&column.name)).collect(),
        })
    }

    pub fn check_width(&self, tuple: &Tuple) -> SqlResult<()> {
        let message = || format!("a replicated row of {} has {} columns", self.name, tuple.len());
        if tuple.len() == self.columns.len() { Ok(()) } else { Err(violation(message())) }
    }

    /// `None` if no column is published, which COPY cannot express.
    pub fn copy_statement(&self) -> Option<String> {
        (!self.columns.is_empty()).then(|| format!("COPY {} ({}) FROM STDIN", self.name, self.column_list()))
    }

    /// The columns that an update keeps, and whether it may change one that UPDATE cannot assign.
    pub fn kept_columns(&self, old: Option<&Tuple>, new: &Tuple) -> (BTreeSet<usize>, bool) {
        let is_key = |position: &usize| matches!(&self.key, Ok(Key::Unique(key)) if key.contains(position));
        let is_kept = |position: &usize| {
            new[*position] == Value::Unchanged
                || is_key(position) && old.is_none_or(|old| old[*position] == new[*position])
        };
        let kept: BTreeSet<usize> = (0..new.len()).filter(is_kept).collect();
        let assigns_fixed = self.assigned(&kept).any(|(_, column)| column.is_fixed);
        (kept, assigns_fixed)
    }

    /// Each statement takes the new row, if there is one, and then the key.
    pub fn parameters(&self, new: Option<&Tuple>, old: Option<&Tuple>) -> SqlResult<Vec<Option<Bytes>>> {
        let key = old.map(|old| Ok::<_, sqlstate::SqlError>(self.key_positions()?.into_iter().map(|at| &old[at])));
        let values = new.into_iter().flatten().chain(key.transpose()?.into_iter().flatten());
        Ok(values.map(|value| if let Value::Text(text) = value { Some(text.clone()) } else { None }).collect())
    }

    /// The table as a statement names it to leave out inheritance children, whose changes come under their own names.
    pub fn without_children(&self) -> String {
        if self.is_partitioned { self.name.clone() } else { format!("ONLY {}", self.name) }
    }

    /// With the types of its parameters.
    pub fn statement(&self, shape: &Shape) -> SqlResult<(String, Vec<Oid>)> {
        let (name, mut types) = (&self.name, self.columns.iter().map(|column| column.ty).collect::<Vec<_>>());
        if *shape == Shape::Insert && types.is_empty() {
            return Ok((format!("INSERT INTO {name} DEFAULT VALUES"), types));
        } else if *shape == Shape::Insert {
            let values = (1..=types.len()).map(|number| format!("${number}")).collect::<Vec<_>>().join(", ");
            return Ok((
                format!("INSERT INTO {name} ({}) OVERRIDING SYSTEM VALUE VALUES ({values})", self.column_list()),
                types,
            ));
        } else if *shape == Shape::Delete {
            types.clear();
        }
        let row = self.row_condition(types.len())?;
        types.extend(self.key_positions()?.into_iter().map(|position| self.columns[position].ty));
        let sql = match shape {
            Shape::Update(kept) => self.update(kept, &row),
            Shape::Replace(kept) => self.replace(kept, &row),
            Shape::Insert | Shape::Delete => format!("DELETE FROM {} WHERE {row}", self.without_children()),
        };
        Ok((sql, types))
    }

    /// It changes no row if an identity column would get another value.
    fn update(&self, kept: &BTreeSet<usize>, row: &str) -> String {
        let (fixed, free): (Vec<_>, Vec<_>) = self.assigned(kept).partition(|(_, column)| column.is_fixed);
        let equation = |(position, column): &(usize, &Column)| format!("{} = ${}", column.name, position + 1);
        let mut assignments: Vec<String> = free.iter().map(equation).collect();
        // An update that assigns nothing becomes `column = column`, because it must still fire the triggers.
        let unchanged = self.columns.iter().find(|column| !column.is_fixed).filter(|_| assignments.is_empty());
        assignments.extend(unchanged.map(|column| format!("{0} = {0}", column.name)));
        if assignments.is_empty() {
            return self.replace(kept, row);
        }
        let conditions: Vec<String> = [row.to_owned()].into_iter().chain(fixed.iter().map(equation)).collect();
        format!("UPDATE {} SET {} WHERE {}", self.without_children(), assignments.join(", "), conditions.join(" AND "))
    }

    fn replace(&self, kept: &BTreeSet<usize>, row: &str) -> String {
        let value = |(position, column): (usize, &Column)| {
            if kept.contains(&position) { column.name.clone() } else { format!("${}", position + 1) }
        };
        let values: Vec<String> = self.columns.iter().enumerate().map(value).chain(self.own_columns.clone()).collect();
        let (name, columns) = (&self.name, [&[self.column_list()], &self.own_columns[..]].concat().join(", "));
        format!(
            "WITH old AS (DELETE FROM {} WHERE {row} RETURNING *) \
             INSERT INTO {name} ({columns}) OVERRIDING SYSTEM VALUE SELECT {} FROM old",
            self.without_children(),
            values.join(", ")
        )
    }

    /// The key's parameters follow the first `offset`. Whole rows are compared by the bytes of their text forms, as some
    /// types have no equality, and a cast to text or a collation may make different values equal.
    fn row_condition(&self, offset: usize) -> SqlResult<String> {
        let is_unique = matches!(self.key, Ok(Key::Unique(_)));
        let compare = |(position, number): (usize, usize)| match &self.columns[position] {
            // Without the cast, another user's operator on a domain would be the better match.
            Column { name, type_name, operator_schema: Some(schema), .. } if is_unique => {
                format!("{name}::{type_name} OPERATOR({schema}.=) ${number}")
            }
            Column { name, type_name, rounds: true, .. } if is_unique => format!("{name} = ${number}::{type_name}"),
            Column { name, .. } if is_unique => format!("{name} = ${number}"),
            Column { name, type_name, .. } => {
                format!("format('%L', {name}) COLLATE \"C\" = format('%L', ${number}::{type_name})")
            }
        };
        let equal = self.key_positions()?.into_iter().zip(offset + 1..).map(compare).collect::<Vec<_>>().join(" AND ");
        let equal = if equal.is_empty() { "true".to_owned() } else { equal };
        let identity = if self.is_partitioned { "tableoid, ctid" } else { "ctid" };
        let first_match =
            || format!("({identity}) = (SELECT {identity} FROM {} WHERE {equal} LIMIT 1)", self.without_children());
        Ok(if is_unique { equal.clone() } else { first_match() })
    }

    fn key_positions(&self) -> SqlResult<Vec<usize>> {
        match &self.key {
            Ok(Key::Unique(positions)) => Ok(positions.clone()),
            Ok(Key::WholeRow) => Ok((0..self.columns.len()).collect()),
            Err(error) => Err(error.clone()),
        }
    }

    fn assigned<'a>(&'a self, kept: &'a BTreeSet<usize>) -> impl Iterator<Item = (usize, &'a Column)> {
        self.columns.iter().enumerate().filter(|(position, _)| !kept.contains(position))
    }

    fn column_list(&self) -> String {
        self.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ")
    }
}

/// False for a limit on the length, where a cast would cut a value that an assignment refuses.
fn rounds(ty: SqlType) -> bool {
    let category = ty.element().unwrap_or(ty).category();
    ty.typmod >= 0 && matches!(category, TypeCategory::Numeric | TypeCategory::DateTime | TypeCategory::Timespan)
}

/// The local replica identity or primary key, if the publisher sends its columns.
fn find_key(table: &TableDescriptor, relation: &Relation) -> SqlResult<Key> {
    let chosen = table.replica_index.filter(|_| table.replica_identity == Some(ReplicaIdentity::Index));
    let index = table.named_indexes().find(|index| chosen.map_or(index.primary, |oid| index.oid == oid));
    let position = |part: &catalog::IndexColumn| {
        let name = &table.column(part.column)?.name;
        relation.columns.iter().position(|(published, is_identity)| *is_identity && published == name)
    };
    let index = index.filter(|index| !index.deferrable);
    match index.map(|index| index.columns.iter().map(position).collect::<Option<Vec<usize>>>()) {
        Some(Some(positions)) => Ok(Key::Unique(positions)),
        _ if relation.has_full_identity => Ok(Key::WholeRow),
        Some(None) => Err(unfit(
            &relation.schema,
            &relation.name,
            "has a replica identity column that the publisher did not send",
        )),
        None => Err(unfit(
            &relation.schema,
            &relation.name,
            "has neither REPLICA IDENTITY index nor PRIMARY KEY and published relation does not have REPLICA IDENTITY FULL",
        )),
    }
}

/// Appends a line in COPY's text format.
pub fn write_copy_line(row: &Tuple, out: &mut Vec<u8>) {
    for (position, value) in row.iter().enumerate() {
        out.extend((position > 0).then_some(b'\t'));
        let Value::Text(text) = value else {
            out.extend(b"\\N");
            continue;
        };
        for byte in text {
            match byte {
                b'\\' => out.extend(b"\\\\"),
                b'\t' => out.extend(b"\\t"),
                b'\n' => out.extend(b"\\n"),
                b'\r' => out.extend(b"\\r"),
                _ => out.push(*byte),
            }
        }
    }
    out.push(b'\n');
}
