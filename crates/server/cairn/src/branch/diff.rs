//! Compares the schemas of two databases through their system catalogs.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tokio_postgres::Client;

use crate::connect;
use crate::job::{Format, cells};
use crate::verb::Failure;

/// The definition of each object, by its kind and name.
pub struct Schema(BTreeMap<String, String>);

/// An object whose definitions differ. One of the databases may lack it.
struct Difference<'a> {
    object: &'a str,
    old: Option<&'a String>,
    new: Option<&'a String>,
}

impl Schema {
    pub async fn read(client: &Client) -> Result<Schema, Failure> {
        // The settings of the two databases may differ, and must not change how constants are printed.
        let settings = "SET search_path = ''; SET TimeZone = UTC; SET DateStyle = ISO; SET IntervalStyle = postgres; \
            SET bytea_output = hex; SET extra_float_digits = 1; SET quote_all_identifiers = off";
        let messages = client.simple_query(&format!("{settings}; {}", include_str!("schema.sql"))).await;
        let rows = cells(messages.map_err(|error| connect::describe(&error))?);
        Ok(Schema(rows.into_iter().filter_map(|mut row| row[0].take().zip(row[1].take())).collect()))
    }

    /// Prints nothing in the form for people if the schemas are equal.
    pub fn print_changes(&self, new: &Schema, format: Format) {
        let objects: BTreeSet<&String> = self.0.keys().chain(new.0.keys()).collect();
        let differences = objects
            .into_iter()
            .map(|object| Difference { object, old: self.0.get(object), new: new.0.get(object) })
            .filter(|it| it.old != it.new);
        match format {
            Format::Table => differences.for_each(|it| print!("{}", it.to_text())),
            Format::Json => {
                let objects = differences.map(|it| json!({"object": it.object, "old": it.old, "new": it.new}));
                println!("{:#}", objects.collect::<Value>());
            }
        }
    }
}

impl Difference<'_> {
    /// Resembles a unified diff. The lines that both definitions begin and end with are context.
    fn to_text(&self) -> String {
        let [old, new]: [Vec<&str>; 2] =
            [self.old, self.new].map(|text| text.map_or("", String::as_str).lines().collect());
        let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
        let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
        let (old_end, new_end) = (old.len() - tail, new.len() - tail);
        let sign = match (self.old, self.new) {
            (None, _) => '+',
            (_, None) => '-',
            _ => ' ',
        };
        let mut text = format!("{sign} {}\n", self.object);
        for (sign, lines) in
            [(' ', &old[..head]), ('-', &old[head..old_end]), ('+', &new[head..new_end]), (' ', &old[old_end..])]
        {
            text.extend(lines.iter().map(|line| format!("{sign}     {line}\n")));
        }
        text
    }
}
