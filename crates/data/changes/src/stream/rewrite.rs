//! The changes of a transaction that rewrote a table.
//!
//! A rewrite moves all rows to new storage, where they cannot be told from those that other statements of the transaction
//! wrote. So the old rows are matched with the new ones. A pair that differs is an update, and a row without a match is a delete
//! or an insert. Usually nothing differs.
//!
//! If the old rows have the new primary key, they are converted to the new columns. Otherwise a consumer can identify them only
//! as they were, so updates and deletes keep the old columns, unless a new value does not fit them.
//!
//! A migration often deletes or fixes the rows that do not fit a new type, and then changes the type. Those writes went to the
//! old storage, so reading that at the commit timestamp tells such rows from the ones that USING has converted.

use bytes::Bytes;
use keyspace::encoding::put_bytes;
use sqlstate::SqlResult;
use tokio::task::coop::consume_budget;
use txn::TxnClient;
use types::{Datum, Row, SqlType};

use super::additions::Additions;
use super::sorter::{Entry, Record, Sorted, Sorter};
use super::source::TableSource;
use super::view::View;

pub(super) struct Rewrite<'a> {
    pub txn: &'a TxnClient,
    pub old: &'a TableSource,
    pub new: &'a TableSource,
    /// The old storage before the transaction, or the phase of it that has the rewrite.
    pub before: View<'a>,
    /// The old and the new storage afterwards.
    pub after: [View<'a>; 2],
    /// The consumer understands an update that changes the primary key.
    pub follows_keys: bool,
}

/// A column that both versions have, as its positions in an old and in a new row.
type Column = [usize; 2];

/// The old and the new rows that have no match yet, each as the `new` entry of a record, and the changes found so far.
/// An old row whose conversion has lost something also has its original, as the `old` entry.
struct Matching {
    rows: [Sorter; 2],
    changes: Sorter,
    /// Two old rows had the same key in the last join.
    has_duplicates: bool,
}

const OLD: usize = 0;
const NEW: usize = 1;

impl Rewrite<'_> {
    pub async fn differences(&self) -> SqlResult<Sorted> {
        let Matching { rows, mut changes, .. } = if self.replaces_keys() {
            self.begin(self.scan(OLD, self.before, |entry| Ok(Some(unmatched(entry)))).await?).await?
        } else if let Some(matching) = self.match_by_new_key().await? {
            matching
        } else {
            self.match_by_old_columns().await?
        };
        for (side, rows) in rows.into_iter().enumerate() {
            let mut rows = rows.finish()?;
            while let Some(Record { old: original, new: row, .. }) = rows.pop()? {
                changes.push(if side == OLD { Record::row(original.or(row), None) } else { Record::row(None, row) })?;
                consume_budget().await;
            }
        }
        changes.finish()
    }

    /// True if the consumer knows the rows only by a key that they no longer have, so that each is deleted and inserted.
    fn replaces_keys(&self) -> bool {
        let [old, new] = [self.old, self.new].map(|source| {
            source.table.row_key().map(|index| index.columns.iter().map(|part| part.column).collect::<Vec<_>>())
        });
        !self.follows_keys && self.new.table.query().is_none() && old != new
    }

    /// `None` if the new primary key or replica identity does not identify the old rows.
    async fn match_by_new_key(&self) -> SqlResult<Option<Matching>> {
        // A feed has row ids as its keys. Those of an incremental view follow from its rows, and later changes refer to them.
        let has_row_id = self.new.table.row_id().is_some();
        if has_row_id && self.follows_keys && self.new.table.query().is_none() {
            return Ok(None);
        }
        let (columns, mut has_keys) = (self.common_columns(), true);
        let (primary, width) = (self.new.format()?.primary(), self.new.table.row_columns().count());
        let additions = Additions::between(self.old, self.new);
        let convert = |entry: Entry| -> SqlResult<Option<Record>> {
            let (old, mut row) = (self.old.decode(&entry.key, &entry.value)?, vec![Datum::Null; width]);
            if self.new.table.query().is_some() {
                return self.new.encode(&old).map(unmatched).map(Some);
            }
            if has_row_id {
                row[width - 1].clone_from(&old[old.len() - 1]);
            }
            let mut is_exact = true;
            for column in &columns {
                let value = self.convert(OLD, *column, &old);
                is_exact &= value.as_ref().is_some_and(|value| self.keeps_identity(*column, &old, value));
                has_keys &= value.is_some() || self.new.table.has_full_identity() || !self.identifies(*column);
                row[column[NEW]] = value.unwrap_or_default();
            }
            has_keys &= !primary.has_distinct_null(&row);
            if !has_keys {
                return Ok(None);
            }
            // Such a consumer finds the row by the added columns too.
            if self.follows_keys && self.new.table.has_full_identity() {
                additions.set_defaults(&mut row);
            }
            Ok(Some(Record { old: (!is_exact).then_some(entry), ..unmatched(self.new.encode(&row)?) }))
        };
        let olds = self.scan(OLD, self.before, convert).await?;
        if !has_keys {
            return Ok(None);
        }
        // A new row still holds the values of the columns that were dropped after the rewrite.
        let keep = |old: Entry, new: Entry| -> SqlResult<[Entry; 2]> {
            let is_equal = old == new || old == self.new.encode(&self.new.decode(&new.key, &new.value)?)?;
            Ok([if is_equal { new.clone() } else { old }, new])
        };
        let matching = self.join(self.begin(olds).await?, |_, entry| Ok(entry.key.clone()), keep).await?;
        if matching.has_duplicates || !self.follows_keys {
            return Ok(Some(matching).filter(|matching| !matching.has_duplicates));
        }
        let matching = self.join(matching, |_, entry| Ok(entry.value.clone()), keep).await?;
        let (kept, retyped): (Vec<Column>, Vec<Column>) = columns.iter().copied().partition(|it| self.keeps_type(*it));
        if !retyped.iter().any(|column| primary.parts.iter().any(|(position, _)| *position == column[NEW])) {
            return Ok(Some(matching));
        }
        // USING may have changed the key together with other columns.
        self.join(matching, |_, entry| self.values(NEW, entry, &kept), keep).await.map(Some)
    }

    /// Matches equal rows, and the others by the old primary key. Without one they are matched in storage order, which a
    /// rewrite keeps.
    async fn match_by_old_columns(&self) -> SqlResult<Matching> {
        let (common, mut columns, mut deletes) = (self.common_columns(), self.common_columns(), self.sorter());
        let has_new_columns = self.new.table.visible_columns().count() > common.len();
        let mut rewritten = self.rows_afterwards(OLD).await?.finish()?;
        let drop_unconvertible = |entry: Entry| -> SqlResult<Option<Record>> {
            while rewritten.pop_if(|next| next.row_key() < &entry.key[..])?.is_some() {}
            let Some(last) = rewritten.pop_if(|next| next.row_key() == &entry.key[..])?.and_then(|it| it.new) else {
                return deletes.push(Record::row(Some(entry), None)).map(|()| None);
            };
            let row = self.old.decode(&entry.key, &entry.value)?;
            // The transaction may have written the row under a definition between the two.
            let is_mended = |column: Column| {
                self.old.decode(&last.key, &last.value).is_ok_and(|row| self.convert(OLD, column, &row).is_some())
            };
            columns.retain(|column| self.convert(OLD, *column, &row).is_some() || is_mended(*column));
            let is_filled = has_new_columns && last != entry && self.has_other_columns(&last);
            Ok(Some(Record { filled: is_filled.then(|| Box::new(last)), ..unmatched(entry) }))
        };
        let olds = self.scan(OLD, self.before, drop_unconvertible).await?;
        let (mut matching, format) = (self.begin(olds).await?, self.old.format()?);
        matching.changes = deletes;
        let key: Option<Vec<Column>> = self.old.table.row_key().and_then(|index| {
            let find = |id| columns.iter().copied().find(|it| Some(it[OLD]) == format.position(id));
            index.columns.iter().map(|part| find(part.column)).collect()
        });
        let key = key.unwrap_or_default();
        let unchanged = |old: Entry, _: Entry| Ok([old.clone(), old]);
        matching = self.join(matching, |side, entry| self.values(side, entry, &common), unchanged).await?;
        if columns != common {
            matching = self.join(matching, |side, entry| self.values(side, entry, &columns), unchanged).await?;
        }
        self.join(matching, |side, entry| self.values(side, entry, &key), |old, new| self.update(old, new, &columns))
            .await
    }

    /// Both rows of a pair in the old columns, or else in the new ones if the old types would lose a new value.
    fn update(&self, old: Entry, new: Entry, columns: &[Column]) -> SqlResult<[Entry; 2]> {
        let rows = [self.old.decode(&old.key, &old.value)?, self.new.decode(&new.key, &new.value)?];
        // The row of one side, with the values of the other.
        let overwritten = |side: usize| {
            let mut row = rows[side].clone();
            for column in columns {
                if let Some(value) = self.convert(1 - side, *column, &rows[1 - side]) {
                    row[column[side]] = value;
                }
            }
            row
        };
        let (after, before) = (self.old.encode(&overwritten(OLD))?, overwritten(NEW));
        let is_exact = self.values(OLD, &after, columns)? == self.values(NEW, &new, columns)?;
        match is_exact || self.new.format()?.primary().has_distinct_null(&before) {
            true => Ok([old, after]),
            false => Ok([self.new.encode(&before)?, new]),
        }
    }

    async fn begin(&self, olds: Sorter) -> SqlResult<Matching> {
        Ok(Matching { rows: [olds, self.rows_afterwards(NEW).await?], changes: self.sorter(), has_duplicates: false })
    }

    /// Pairs old and new rows with equal keys, one to one. `update` returns the two rows that are sent for a pair.
    async fn join(
        &self,
        Matching { rows: [olds, news], changes, .. }: Matching,
        key: impl Fn(usize, &Entry) -> SqlResult<Bytes> + Send + Sync,
        update: impl Fn(Entry, Entry) -> SqlResult<[Entry; 2]> + Send,
    ) -> SqlResult<Matching> {
        let mut olds = self.sort(olds, |entry| key(OLD, entry)).await?;
        let mut news = self.sort(news, |entry| key(NEW, entry)).await?;
        let mut rest = Matching { rows: [self.sorter(), self.sorter()], changes, has_duplicates: false };
        let additions = Additions::between(self.old, self.new);
        loop {
            consume_budget().await;
            if let Some(new) = news.pop_if(|new| olds.peek().is_none_or(|old| new.key < old.key))? {
                rest.rows[NEW].push(new)?;
                continue;
            }
            let Some(old) = olds.pop()? else { return Ok(rest) };
            rest.has_duplicates |= olds.peek().is_some_and(|next| next.key == old.key);
            let Some(new) = news.pop_if(|new| new.key == old.key)? else {
                rest.rows[OLD].push(old)?;
                continue;
            };
            let new = new.new.unwrap_or_default();
            let is_filled = old.filled.is_some()
                || !additions.is_empty() && additions.are_written(&self.new.decode(&new.key, &new.value)?);
            let filled = is_filled.then(|| new.clone());
            let [old, new] = match (old.old, update(old.new.unwrap_or_default(), new)?) {
                (Some(original), [old, new]) if old == new => self.update(original, new, &self.common_columns())?,
                (_, pair) => pair,
            };
            match filled {
                Some(filled) => self.add_filled([old, new], filled, &additions, &mut rest.changes)?,
                None if old != new => rest.changes.push(Record::row(Some(old), Some(new)))?,
                None => {}
            }
        }
    }

    /// Adds the change of a pair whose added columns were written. `filled` is its row in the new storage.
    fn add_filled(
        &self,
        [mut old, new]: [Entry; 2],
        filled: Entry,
        additions: &Additions<'_>,
        changes: &mut Sorter,
    ) -> SqlResult<()> {
        // The pair is in the new columns already.
        if new == filled {
            if old == new {
                let mut row = self.new.decode(&old.key, &old.value)?;
                additions.reset(&mut row);
                old.value = self.new.format()?.primary().value_of(&row);
            }
            return changes.push(Record::row(Some(old), Some(new)));
        }
        if self.follows_keys {
            return changes.push(Record { filled: Some(Box::new(filled)), ..Record::row(Some(old), Some(new)) });
        }
        changes.push(Record::row(Some(old), None))?;
        changes.push(Record::row(None, Some(filled)))
    }

    async fn sort(&self, rows: Sorter, key: impl Fn(&Entry) -> SqlResult<Bytes> + Send) -> SqlResult<Sorted> {
        let (mut rows, mut sorted) = (rows.finish()?, self.sorter());
        while let Some(Record { old, new: Some(entry), filled, .. }) = rows.pop()? {
            sorted.push(Record { key: key(&entry)?, old, filled, ..unmatched(entry) })?;
            consume_budget().await;
        }
        sorted.finish()
    }

    async fn rows_afterwards(&self, side: usize) -> SqlResult<Sorter> {
        self.scan(side, self.after[side], |entry| Ok(Some(unmatched(entry)))).await
    }

    async fn scan(
        &self,
        side: usize,
        view: View<'_>,
        mut map: impl FnMut(Entry) -> SqlResult<Option<Record>> + Send,
    ) -> SqlResult<Sorter> {
        let (mut scan, mut rows) = (view.scan(self.source(side).span()), self.sorter());
        while let Some(entry) = scan.next_row().await? {
            if let Some(record) = map(entry)? {
                rows.push(record)?;
            }
        }
        Ok(rows)
    }

    /// True if a row in the old storage has a value of a column that was added later.
    fn has_other_columns(&self, entry: &Entry) -> bool {
        let known = self.old.decode(&entry.key, &entry.value).and_then(|row| self.old.encode(&row));
        known.is_ok_and(|known| known.value.len() < entry.value.len())
    }

    fn common_columns(&self) -> Vec<Column> {
        let find = |id| self.new.table.visible_columns().position(|column| column.id == id);
        self.old.table.visible_columns().enumerate().filter_map(|(old, it)| Some([old, find(it.id)?])).collect()
    }

    /// The value in a row of one side, in the type that the other side has. `None` if its text is not valid there.
    fn convert(&self, side: usize, column: Column, row: &Row) -> Option<Datum> {
        let (value, other) = (&row[column[side]], 1 - side);
        if self.keeps_type(column) || value.is_null() {
            return Some(value.clone());
        }
        let (text, ty) = (self.source(side).text_of(column[side], value)?, self.type_of(other, column)?);
        self.source(other).with_context(|ctx| Datum::parse(&text, ty, ctx)).ok()
    }

    fn type_of(&self, side: usize, column: Column) -> Option<SqlType> {
        self.source(side).table.row_columns().nth(column[side]).map(|it| it.ty)
    }

    fn keeps_type(&self, column: Column) -> bool {
        self.type_of(OLD, column) == self.type_of(NEW, column)
    }

    /// True if the consumer finds rows by this column.
    fn identifies(&self, column: Column) -> bool {
        let table = &self.new.table;
        self.follows_keys && table.row_columns().nth(column[NEW]).is_some_and(|it| table.identifies_by(it.id))
    }

    /// False if the consumer may not find the old row by its converted value, as for the text `01` and the integer 1.
    fn keeps_identity(&self, column: Column, old: &Row, converted: &Datum) -> bool {
        self.keeps_type(column)
            || !self.identifies(column)
            || self.old.text_of(column[OLD], &old[column[OLD]]) == self.new.text_of(column[NEW], converted)
    }

    /// Some values of a row, in a form that is the same for both sides. One that cannot be converted equals no new one.
    fn values(&self, side: usize, entry: &Entry, columns: &[Column]) -> SqlResult<Bytes> {
        let (row, mut bytes) = (self.source(side).decode(&entry.key, &entry.value)?, Vec::new());
        for column in columns {
            let value = if side == OLD { self.convert(OLD, *column, &row) } else { Some(row[column[NEW]].clone()) };
            bytes.push(u8::from(value.is_some()));
            let text = value.and_then(|value| self.new.text_of(column[NEW], &value));
            bytes.push(u8::from(text.is_some()));
            put_bytes(&mut bytes, text.unwrap_or_default().as_bytes());
        }
        Ok(bytes.into())
    }

    fn source(&self, side: usize) -> &TableSource {
        [self.old, self.new][side]
    }

    fn sorter(&self) -> Sorter {
        Sorter::new(self.txn.scratch())
    }
}

fn unmatched(row: Entry) -> Record {
    Record { new: Some(row), ..Record::default() }
}
