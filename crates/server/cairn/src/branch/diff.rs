//! Compares the schemas of two databases through their system catalogs.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::job::Format;
use crate::peer::Peer;
use crate::properties::Properties;
use crate::verb::Failure;

pub struct Schema {
    /// The definition of each object, by its kind and name, and the value of each property of the database.
    definitions: BTreeMap<String, String>,
    /// The extension of each object that belongs to one.
    extensions: BTreeMap<String, String>,
}

/// An object whose definitions differ. One of the databases may lack it.
struct Difference<'a> {
    object: &'a str,
    old: Option<&'a String>,
    new: Option<&'a String>,
}

impl Schema {
    pub async fn read(peer: &Peer) -> Result<Schema, Failure> {
        let properties = Properties::of_database(peer).await?.0.into_iter();
        let definitions = properties.map(|(property, value)| (property.to_string(), value.text)).collect();
        let mut schema = Schema { definitions, extensions: BTreeMap::new() };
        for [object, definition, extension] in peer.rows(include_str!("schema.sql")).await? {
            schema.extensions.extend((!extension.is_empty()).then(|| (object.clone(), extension)));
            schema.definitions.insert(object, definition);
        }
        Ok(schema)
    }

    /// Prints nothing in the form for people if the schemas are equal. An extension that differs stands for its members.
    pub fn print_changes(&self, new: &Schema, format: Format) {
        let differs = |object: &String| self.definitions.get(object) != new.definitions.get(object);
        let is_implied = |object: &String| [self, new].iter().filter_map(|it| it.extensions.get(object)).any(differs);
        // A large object that only one side has is data, like a row.
        let is_data = |object: &String| {
            object.starts_with("large object ") && [self, new].iter().any(|it| !it.definitions.contains_key(object))
        };
        let objects: BTreeSet<&String> = self.definitions.keys().chain(new.definitions.keys()).collect();
        let differences = objects
            .into_iter()
            .filter(|object| differs(object) && !is_implied(object) && !is_data(object))
            .map(|object| Difference { object, old: self.definitions.get(object), new: new.definitions.get(object) });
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
