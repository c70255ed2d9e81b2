//! The changes of a transaction that rewrote a table.
//!
//! A rewrite moves all rows to new storage, where they cannot be told from those that other statements of the transaction
//! wrote. So the old rows are matched with the new ones. A pair that differs is an update, and a row without a match is a delete
//! or an insert. Usually nothing differs.
//!
//! If the old rows have the new primary key, they are converted to the new columns. Otherwise a consumer can identify them only
//! as they were, so updates and deletes keep the old columns, unless a new value does not fit them.

use bytes::Bytes;
use keyspace::Timestamp;
use keyspace::encoding::put_bytes;
use sqlstate::SqlResult;
use tokio::task::coop::consume_budget;
use txn::TxnClient;
use types::{Datum, Row, SqlType};

use super::sorter::{Entry, Record, Sorted, Sorter};
use super::source::{TableScan, TableSource};

pub(super) struct Rewrite<'a> {
    pub txn: &'a TxnClient,
    pub old: &'a TableSource,
    pub new: &'a TableSource,
    pub at: Timestamp,
    /// The consumer understands an update that changes the primary key.
    pub follows_keys: bool,
}

/// A column that both versions have, as its positions in an old and in a new row.
type Column = [usize; 2];

/// The old and the new rows that have no match yet, each as the `new` entry of a record, and the changes found so far.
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
        let Matching { rows, mut changes, .. } = match self.match_by_new_key().await? {
            Some(matching) => matching,
            None => self.match_by_old_columns().await?,
        };
        for (side, rows) in rows.into_iter().enumerate() {
            let mut rows = rows.finish()?;
            while let Some(Record { new: row, .. }) = rows.pop()? {
                changes.push(if side == OLD { Record::row(row, None) } else { Record::row(None, row) })?;
                consume_budget().await;
            }
        }
        changes.finish()
    }

    /// `None` if the new primary key does not identify the old rows.
    async fn match_by_new_key(&self) -> SqlResult<Option<Matching>> {
        // The row ids of an incremental view follow from its rows, and later changes refer to them.
        if self.new.table.row_id().is_some() && self.new.table.query().is_none() {
            return Ok(None);
        }
        let (columns, mut has_keys) = (self.common_columns(), true);
        let (primary, width) = (self.new.format()?.primary(), self.new.table.row_columns().count());
        let convert = |entry: Entry| {
            let (old, mut row) = (self.old.decode(&entry.key, &entry.value)?, vec![Datum::Null; width]);
            if self.new.table.query().is_some() {
                return self.new.encode(&old);
            }
            columns.iter().for_each(|it| row[it[NEW]] = self.convert(OLD, *it, &old).unwrap_or_default());
            has_keys &= !primary.has_distinct_null(&row);
            if has_keys { self.new.encode(&row) } else { Ok(Entry::default()) }
        };
        let olds = self.scan(OLD, convert).await?;
        if !has_keys {
            return Ok(None);
        }
        let keep = |old: Entry, new: Entry| Ok([old, new]);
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
        let mut columns = self.common_columns();
        let drop_unconvertible = |entry: Entry| {
            let row = self.old.decode(&entry.key, &entry.value)?;
            columns.retain(|column| self.convert(OLD, *column, &row).is_some());
            Ok(entry)
        };
        let olds = self.scan(OLD, drop_unconvertible).await?;
        let (matching, format) = (self.begin(olds).await?, self.old.format()?);
        let key: Option<Vec<Column>> = self.old.table.primary().and_then(|index| {
            let find = |id| columns.iter().copied().find(|it| Some(it[OLD]) == format.position(id));
            index.columns.iter().map(|part| find(part.column)).collect()
        });
        let key = key.unwrap_or_default();
        let matching = self
            .join(matching, |side, entry| self.values(side, entry, &columns), |old: Entry, _| Ok([old.clone(), old]))
            .await?;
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
        Ok(Matching { rows: [olds, self.scan(NEW, Ok).await?], changes: self.sorter(), has_duplicates: false })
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
            let [old, new] = update(old.new.unwrap_or_default(), new.new.unwrap_or_default())?;
            if old != new {
                rest.changes.push(Record::row(Some(old), Some(new)))?;
            }
        }
    }

    async fn sort(&self, rows: Sorter, key: impl Fn(&Entry) -> SqlResult<Bytes> + Send) -> SqlResult<Sorted> {
        let (mut rows, mut sorted) = (rows.finish()?, self.sorter());
        while let Some(entry) = rows.pop()?.and_then(|record| record.new) {
            sorted.push(Record { key: key(&entry)?, new: Some(entry), ..Record::default() })?;
            consume_budget().await;
        }
        sorted.finish()
    }

    async fn scan(&self, side: usize, mut map: impl FnMut(Entry) -> SqlResult<Entry> + Send) -> SqlResult<Sorter> {
        let mut scan = TableScan::new(self.source(side).span(), [self.at.before(), self.at][side]);
        let mut rows = self.sorter();
        while let Some(page) = scan.next_page(self.txn).await? {
            for (key, value) in page {
                rows.push(Record { new: Some(map(Entry::new(&key, value))?), ..Record::default() })?;
            }
        }
        Ok(rows)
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

    /// Some values of a row, in a form that is the same for both sides.
    fn values(&self, side: usize, entry: &Entry, columns: &[Column]) -> SqlResult<Bytes> {
        let (row, mut bytes) = (self.source(side).decode(&entry.key, &entry.value)?, Vec::new());
        for column in columns {
            let value = if side == OLD { self.convert(OLD, *column, &row) } else { Some(row[column[NEW]].clone()) };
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
