//! Shows storage keys as a table, an index and column values.

use std::fmt;

use catalog::quote::quote_ident;
use catalog::{Catalog, IndexColumn, IndexDescriptor, SearchPath, Table};
use keyspace::{FIRST_USER_TABLE, IndexId, Key, TableId, encoding};
use planner::plan::write::inverted_classes;
use types::{EvalContext, WithDefinitions, keys};

/// Names the keys of all databases.
pub struct KeyNames<'c> {
    catalog: &'c Catalog,
}

/// A whole key, or the prefix of one at which a range begins.
pub struct KeyName<'c> {
    pub table: Option<&'c Table>,
    pub index: Option<&'c IndexDescriptor>,
    /// The leading key columns with their values, as far as the key has them and they can be decoded.
    pub values: Vec<(String, String)>,
    key: Key,
}

impl<'c> KeyNames<'c> {
    pub fn new(catalog: &'c Catalog) -> KeyNames<'c> {
        KeyNames { catalog }
    }

    /// For the storage that an online rewrite is filling, the table as it will be.
    pub fn table(&self, key: &Key) -> Option<&'c Table> {
        let storage = storage_of(key)?;
        let table = self.catalog.relation_with_storage(storage)?;
        Some(table.rewrite.as_ref().filter(|_| table.storage() != Some(storage)).map_or(table, |it| &it.target))
    }

    pub fn name(&self, key: &Key) -> KeyName<'c> {
        let (table, mut rest) = (self.table(key), &key[..]);
        let index = encoding::take_uint(&mut rest).and_then(|_| encoding::take_uint(&mut rest));
        let index = table.zip(index).and_then(|(table, index)| table.index(IndexId(index)));
        let values =
            table.zip(index).map(|(table, index)| values(self.catalog, table, index, rest)).unwrap_or_default();
        KeyName { table, index, values, key: key.clone() }
    }

    /// For a sentence of the key-value layer that ends with ` at ` and a key: what precedes the key, and its name.
    pub fn split_sentence<'s>(&self, sentence: &'s str) -> Option<(&'s str, KeyName<'c>)> {
        let (before, key) = sentence.split_at(sentence.find(" at /")? + " at ".len());
        Some((before, self.name(&parse_key(key)?)))
    }
}

fn storage_of(key: &Key) -> Option<TableId> {
    encoding::take_uint(&mut &key[..]).map(TableId)
}

fn values(catalog: &Catalog, table: &Table, index: &IndexDescriptor, mut rest: &[u8]) -> Vec<(String, String)> {
    let mut values = Vec::new();
    if index.shard_count().is_some() {
        let label = match rest.strip_prefix(&[keyspace::BUCKET_DIRECTORY]).filter(|_| index.has_directory()) {
            Some(after) => {
                let bucket = encoding::take_int(&mut &after[..]);
                return Vec::from_iter(bucket.map(|bucket| ("directory of bucket".to_owned(), bucket.to_string())));
            }
            None if index.buckets.is_some() => "bucket",
            None => "shard",
        };
        values.extend(encoding::take_int(&mut rest).map(|shard| (label.to_owned(), shard.to_string())));
    }
    if !index.exclusion.is_empty() || !inverted_classes(table, index).is_empty() {
        return values;
    }
    let path = SearchPath::empty(table.database);
    let definitions = catalog.definitions(&path);
    let eval = EvalContext { environment: &WithDefinitions(&definitions), ..EvalContext::detached() };
    let decode = |part: &IndexColumn| {
        let column = table.column(part.column)?;
        let (ty, descending, nulls_first) = (column.ty, part.descending, part.nulls_first);
        let value = keys::take(&mut rest, &keys::KeyColumn { ty, descending, nulls_first })?;
        let text = match value.is_null() {
            true => "null".to_owned(),
            false if keys::restores(ty) || value.natural_type() == ty.base() => value.text_form(ty, &eval).ok()?,
            false => return None,
        };
        Some((quote_ident(&column.name), text))
    };
    values.extend(index.columns.iter().map_while(decode));
    values
}

/// The inverse of the `Display` of [`Key`].
fn parse_key(text: &str) -> Option<Key> {
    let mut parts = text.strip_prefix('/')?.splitn(3, '/');
    let mut key = Vec::new();
    for id in parts.by_ref().take(2) {
        encoding::put_uint(&mut key, id.parse().ok()?);
    }
    let mut bytes = parts.next().unwrap_or_default().bytes();
    while let Some(byte) = bytes.next() {
        key.push(match byte {
            b'\\' => match bytes.next()? {
                b'x' => u8::from_str_radix(std::str::from_utf8(&[bytes.next()?, bytes.next()?]).ok()?, 16).ok()?,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                other => other,
            },
            plain => plain,
        });
    }
    Some(key.into())
}

/// `orders.orders_pkey (customer, id)=(7, 1)`, with as many of these parts as the key has.
impl fmt::Display for KeyName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(table) = self.table else {
            return match storage_of(&self.key) {
                _ if self.key == Key::MAX => f.write_str("end of all tables"),
                Some(storage) if storage == FIRST_USER_TABLE => f.write_str("start of all tables"),
                Some(storage) if storage > FIRST_USER_TABLE => write!(f, "unused storage {}", storage.0),
                _ => f.write_str("system catalog"),
            };
        };
        f.write_str(&quote_ident(&table.name))?;
        if let Some(index) = self.index.filter(|index| !index.name.is_empty()) {
            write!(f, ".{}", quote_ident(&index.name))?;
        }
        if self.values.is_empty() {
            return Ok(());
        }
        let (columns, values): (Vec<&str>, Vec<&str>) =
            self.values.iter().map(|(column, value)| (column.as_str(), value.as_str())).unzip();
        write!(f, " ({})=({})", columns.join(", "), values.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_displayed_key_is_parsed_back() {
        let index = keyspace::index_span(TableId(1004), IndexId(7)).start;
        let row: Key = index.iter().copied().chain(0..=u8::MAX).collect::<Vec<u8>>().into();
        for key in [keyspace::table_span(TableId(1004)).start, index, row] {
            assert_eq!(parse_key(&key.to_string()), Some(key));
        }
    }
}
