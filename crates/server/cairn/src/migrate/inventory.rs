//! The objects of one side with their definitions, in a form that can be compared with the other side's.
//!
//! The inventory leaves out replica identities, the modes of enabled triggers, which superuser owns an object, and the
//! rows of materialized views.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::Check;
use super::difference::{Difference, digest};
use super::dump::Entry;
use super::lines::{self, Line};
use super::{privileges, triggers};

/// The lines of each object's definition, by its subject.
#[derive(Default)]
pub struct Inventory(BTreeMap<String, Vec<String>>);

/// The parts of a dump that are not compared.
pub struct Ignored {
    /// The migration itself adds these to Cairn.
    pub checks: Vec<Check>,
    /// The superusers of both sides, as SQL. An object that one of them owns may belong to another on the other side.
    pub superusers: Vec<String>,
}

impl Inventory {
    pub fn of_dump(dump: &[Entry], ignored: &Ignored) -> Inventory {
        let mut inventory = Inventory::default();
        inventory.extend(dump.iter().map(|entry| (entry.subject.clone(), ignored.remove_from(entry))));
        inventory
    }

    /// Adds subjects with their definitions.
    pub fn extend(&mut self, objects: impl IntoIterator<Item = (String, String)>) {
        for (subject, definition) in objects {
            for line in lines::split(&definition).iter().filter_map(Line::content) {
                self.0.entry(subject.clone()).or_default().push(line.to_owned());
            }
        }
    }

    pub fn digest(&self) -> String {
        digest(&serde_json::json!(self.0))
    }

    /// How `target` differs from this inventory of the source.
    pub fn differences(&self, target: &Inventory) -> Vec<Difference> {
        let subjects: BTreeSet<&String> = self.0.keys().chain(target.0.keys()).collect();
        subjects.into_iter().filter_map(|it| Difference::between(it, self.0.get(it), target.0.get(it))).collect()
    }
}

impl Ignored {
    fn remove_from(&self, entry: &Entry) -> String {
        let mut sql = entry.sql.clone();
        if entry.has_privileges() {
            // Their order is that in which they were granted.
            let mut statements: Vec<&str> = privileges::statements(&sql).collect();
            statements.sort_unstable();
            return statements.join("\n");
        }
        for check in &self.checks {
            match entry.kind.as_str() {
                "COMMENT" if sql.starts_with(&check.comment_on()) => sql.clear(),
                "CHECK CONSTRAINT" | "CONSTRAINT" if check.is_in(&sql) => sql.clear(),
                "TABLE" | "DOMAIN" if check.is_in(&sql) => sql = sql.replace(&check.clause(), ""),
                _ => {}
            }
        }
        let adapt = if entry.kind == "TABLE" { without_not_null_name } else { str::to_owned };
        let kept = lines::split(&sql).into_iter().filter(|line| line.begins_in_quotes || !self.has_line(line.text));
        kept.map(|line| adapt(line.text)).collect::<Vec<_>>().join("\n")
    }

    /// The migration changes replica identities and the modes of triggers. The access method is set at the end of whichever
    /// entry precedes a table.
    fn has_line(&self, line: &str) -> bool {
        let owner = line.strip_suffix(';').and_then(|line| line.rsplit_once(" OWNER TO "));
        let is_of_superuser = owner.is_some_and(|(_, owner)| self.superusers.iter().any(|it| it == owner));
        line.starts_with("ALTER ") && (is_of_superuser || line.contains(" REPLICA IDENTITY "))
            || triggers::is_mode(line)
            || line.starts_with("SET default_table_access_method = ")
    }
}

/// PostgreSQL 18 names NOT NULL constraints, and dumps the names that a partition has inherited.
fn without_not_null_name(column: &str) -> String {
    let unnamed = || {
        let (before, after) = column.rsplit_once(" NOT NULL")?;
        let (before, name) = before.rsplit_once(" CONSTRAINT ")?;
        (!name.contains(' ')).then(|| format!("{before} NOT NULL{after}"))
    };
    unnamed().unwrap_or_else(|| column.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn difference(source: &str, target: &str) -> Option<String> {
        let [source, target] = [source, target].map(|definition| {
            let mut inventory = Inventory::default();
            inventory.extend([("TABLE t".to_owned(), definition.to_owned())]);
            inventory
        });
        source.differences(&target).first().map(Difference::digest)
    }

    #[test]
    fn a_difference_stays_the_same_only_if_both_sides_change_alike() {
        let known = difference("a int", "a integer");
        assert_eq!(difference("a int,\nb text", "a integer,\nb text"), known);
        assert_ne!(difference("a int,\nb text", "a integer"), known);
        assert_ne!(difference("a int,\nb text,\nc text", "a integer,\nc text,\nb text"), known);
        assert_ne!(difference("a int", ""), difference("", "a int"));
        assert_eq!(difference("a int", "a int"), None);
    }

    #[test]
    fn layout_counts_only_within_quotes() {
        assert_eq!(difference("a '$$' $1 $_$ ' $_$,\n\n  b", "a '$$' $1 $_$ ' $_$\nb;"), None);
        for quote in ["'", "\"", "$$", "$_X$"] {
            for other in ["a,\nb", "a\n b", "a\n\nb", "a\r\nb"] {
                assert!(difference(&format!("{quote}a\nb{quote}"), &format!("{quote}{other}{quote}")).is_some());
            }
        }
    }
}
