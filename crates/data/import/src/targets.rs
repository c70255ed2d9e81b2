//! Decides which column of the table takes each field of a file.

use std::collections::BTreeSet;

use crate::error::shown;
use crate::narrowing::NAME_BYTES_MAX;
use crate::profile::Profile;
use crate::{Error, Header, Loss, Options, TableColumn, identifier};

const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

/// The headings that programs give to the numbers of the rows, as identifiers.
const COUNTER_HEADINGS: [&str; 6] = ["", "id", "index", "row", "unnamed_0", "index_level_0"];

/// The fields of a file, by position.
pub(crate) struct Fields {
    /// Empty for a field without a name.
    headings: Vec<String>,
    /// The name that each gets in a new table. No two are equal.
    names: Vec<String>,
}

/// Where the cells at one position go.
pub(crate) struct Target<'a> {
    pub position: usize,
    pub name: String,
    /// `None` in a new table.
    pub existing: Option<&'a TableColumn>,
    /// `--text` names it.
    pub is_literal: bool,
}

impl Fields {
    /// Headings that differ only in case or punctuation stay as they are written. A name that is taken gets a number.
    pub fn new(headings: Vec<String>) -> Fields {
        let identifiers: Vec<String> = headings.iter().map(|heading| identifier(heading)).collect();
        let (mut names, mut taken) = (Vec::new(), BTreeSet::from(SYSTEM_COLUMNS.map(str::to_owned)));
        for (position, (heading, plain)) in headings.iter().zip(&identifiers).enumerate() {
            let collides = headings.iter().zip(&identifiers).any(|(other, its)| its == plain && other != heading);
            let stem = match plain.as_str() {
                "" => format!("column{}", position + 1),
                _ if collides => heading.clone(),
                _ => plain.clone(),
            };
            let with =
                |suffix: &str| format!("{}{suffix}", &stem[..stem.floor_char_boundary(NAME_BYTES_MAX - suffix.len())]);
            let (mut name, mut number) = (with(""), 1);
            while number > 1 && identifiers.contains(&name) || !taken.insert(name.clone()) {
                number += 1;
                name = with(&format!("_{number}"));
            }
            names.push(name);
        }
        Fields { headings, names }
    }

    /// The field that a flag names.
    fn find(&self, name: &str) -> Option<usize> {
        let exact = |names: &[String]| names.iter().position(|it| it == name);
        let similar = || self.names.iter().position(|it| identifier(it) == identifier(name));
        exact(&self.headings).or_else(|| exact(&self.names)).or_else(similar)
    }

    pub fn is_among(&self, names: &[String], position: usize) -> bool {
        names.iter().any(|name| self.find(name) == Some(position))
    }

    /// The only column with the field's name, under the strictest comparison that finds one.
    pub fn column_in<'a>(&self, table: &'a [TableColumn], position: usize) -> Option<&'a TableColumn> {
        let heading = &self.headings[position];
        let only = |is_match: &dyn Fn(&str) -> bool| {
            let mut matches = table.iter().filter(|column| is_match(&column.name));
            matches.next().filter(|_| matches.next().is_none())
        };
        let (is_repeated, plain) = (self.headings[..position].contains(heading), identifier(heading));
        only(&|name| name == heading && !is_repeated)
            .or_else(|| only(&|name| name == self.names[position]))
            .or_else(|| only(&|name| name.eq_ignore_ascii_case(heading)))
            .or_else(|| only(&|name| identifier(name) == plain))
    }

    /// A field without a name is left out if it has no values either.
    pub fn targets<'a>(
        &self,
        profiles: &[Profile],
        options: &Options,
        table: Option<&'a [TableColumn]>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Target<'a>>, Error> {
        for (flag, names) in [("--text", &options.text_columns), ("--skip-column", &options.skipped_columns)] {
            if let Some(name) = names.iter().find(|name| self.find(name).is_none()) {
                return Err(Error::Unreadable(format!("it has no column {name}, which {flag} names")));
            }
        }
        let is_used = |position: &usize| !self.headings[*position].is_empty() || profiles[*position].filled > 0;
        let target = |position: usize| {
            let is_literal = self.is_among(&options.text_columns, position);
            Target { position, name: self.names[position].clone(), existing: None, is_literal }
        };
        let wanted = (0..self.names.len()).filter(|position| !self.is_among(&options.skipped_columns, *position));
        let targets: Vec<Target<'a>> = wanted.filter(is_used).map(target).collect();
        let Some(table) = table else {
            for Target { position, name, .. } in &targets {
                let heading = &self.headings[*position];
                if !heading.is_empty() && self.headings[..*position].contains(heading) {
                    notes.push(format!(
                        "field {} repeats the name {}, and became {name}",
                        position + 1,
                        shown(heading)
                    ));
                }
            }
            return Ok(targets);
        };
        self.match_columns(targets, profiles, table, options, notes)
    }

    fn match_columns<'a>(
        &self,
        fields: Vec<Target<'a>>,
        profiles: &[Profile],
        table: &'a [TableColumn],
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Target<'a>>, Error> {
        let (mut targets, mut unknown) = (Vec::<Target<'a>>::new(), Vec::new());
        for field in fields {
            let (heading, number) = (&self.headings[field.position], field.position + 1);
            let is_compared =
                profiles[field.position].filled > 0 && !options.accepted.contains(&Loss::GeneratedColumns);
            match self.column_in(table, field.position) {
                _ if heading.is_empty() && options.header == Header::Absent => {
                    return Err(Error::Unreadable(format!(
                        "field {number} has values, but the table has fewer columns"
                    )));
                }
                None => unknown.push(field.position),
                Some(column) if column.is_generated() && !is_compared => {
                    notes.push(format!("left out the generated column {}", column.name))
                }
                Some(column) if let Some(other) = targets.iter().find(|target| target.name == column.name) => {
                    let (first, second, name) = (shown(&self.names[other.position]), shown(&field.name), &column.name);
                    return Err(Error::Unreadable(format!(
                        "both {first} and {second} match the column {name}; leave one out with --skip-column"
                    )));
                }
                Some(column) => targets.push(Target { name: column.name.clone(), existing: Some(column), ..field }),
            }
        }
        let is_unfilled =
            |it: &&TableColumn| !it.is_generated() && !targets.iter().any(|target| target.name == it.name);
        let unfilled: Vec<&TableColumn> = table.iter().filter(is_unfilled).collect();
        self.check_unknown(unknown, profiles, &unfilled, notes)?;
        let without_default = names_of(unfilled.iter().filter(|column| !column.has_default));
        notes.extend(without_default.map(|names| format!("the file has no values for {names}")));
        Ok(targets)
    }

    /// Fails if a field that the table lacks has values. The numbers of the rows are none, unless they may be meant for one of
    /// the `unfilled` columns.
    fn check_unknown(
        &self,
        mut unknown: Vec<usize>,
        profiles: &[Profile],
        unfilled: &[&TableColumn],
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        let label = |position: usize| match self.headings[position].as_str() {
            "" => format!("field {}", position + 1),
            heading => shown(heading),
        };
        unknown.retain(|position| {
            let has_counter_heading = COUNTER_HEADINGS.contains(&identifier(&self.headings[*position]).as_str());
            let reason = match &profiles[*position] {
                profile if profile.filled == 0 => "has no values",
                profile if profile.numbers_rows() && has_counter_heading && unfilled.is_empty() => {
                    "only numbers the rows"
                }
                _ => return true,
            };
            notes.push(format!("left out {}, which {reason}", label(*position)));
            false
        });
        if unknown.is_empty() {
            return Ok(());
        }
        let labels: Vec<String> = unknown.iter().map(|position| label(*position)).collect();
        let flags: Vec<String> =
            unknown.iter().map(|it| format!("--skip-column {}", shown(&self.names[*it]))).collect();
        let lacked = names_of(unfilled.iter()).map(|names| format!(", and the file has none for {names}"));
        Err(Error::Unreadable(format!(
            "the table has no column for {}{}; make the names agree, or leave the values out with {}",
            labels.join(", "),
            lacked.unwrap_or_default(),
            flags.join(" ")
        )))
    }
}

fn names_of<'a>(columns: impl Iterator<Item = &'a &'a TableColumn>) -> Option<String> {
    Some(columns.map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}
