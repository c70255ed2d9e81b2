//! Evaluates a push-down program or a fragment at the gateway, for a page on which it needs a large value.
//!
//! A range reports such a page as undecodable. The gateway reads the stored rows instead, and makes the response that the
//! range could not. The scan then continues at the ranges. A row that really is damaged fails here too.

use std::collections::BTreeSet;

use columnar::Block;
use columnar::fragment::{Fragment, Reducer, Reduction, Tuples};
use columnar::program::Program;
use env::BoxFuture;
use functions::Expr;
use keyspace::{Key, Span};
use planner::plan::expression::columns;
use sqlstate::{SqlError, SqlResult};
use txn::{KeyValue, ScanSpec, SideReads};
use types::rows::{Layout, WHOLE_ROW};
use types::stored::Malformed;
use types::{Datum, EvalContext, PushedDown, Row};

use super::read::{ALL, Wanted, are_all_late, decode, group_len, has_unread, load, unread_bytes};
use crate::BATCH_ROWS;
use crate::unread::is_unread;

/// [`txn::Scan::next_page`] for a scan that may have a program. If the future is dropped, the next call returns the rows.
pub async fn next_page(scan: &mut txn::Scan) -> SqlResult<Vec<KeyValue>> {
    loop {
        let error = match scan.next_page().await {
            Ok(page) => return Ok(page),
            Err(error) => SqlError::from(error),
        };
        let page = recover(scan, error).await?;
        if !page.is_empty() {
            return Ok(page);
        }
    }
}

pub fn is_undecodable(error: &SqlError) -> bool {
    error.state() == sqlstate::DATA_CORRUPTED
}

/// Advances the scan past the page on which it has failed.
fn recover(scan: &mut txn::Scan, error: SqlError) -> BoxFuture<'_, SqlResult<Vec<KeyValue>>> {
    Box::pin(async move {
        let Some(spec) = scan.rest().filter(|_| is_undecodable(&error)) else { return Err(error) };
        let Some(program) = &spec.program else { return Err(error) };
        let reads = SideReads::of(scan);
        let (mut page, left) = match Fragment::decode(program)? {
            Some(fragment) => reduce_page(&reads, &spec, &fragment).await?,
            None => filter_page(&reads, &spec).await?,
        };
        if spec.lock.is_some() && !page.is_empty() {
            let keys: Vec<Key> = page.iter().map(|entry| entry.key.clone()).collect();
            let mut locked = reads.get(&keys, spec.lock).await?.into_iter();
            page.retain(|_| locked.next().flatten().is_some());
        }
        txn::yield_now().await;
        scan.resume_at(left, page.len());
        Ok(page)
    })
}

/// The stored rows of a scan, up to the first page that has a large value. The range may have passed many before it failed.
struct StoredPages<'s> {
    scan: txn::Scan,
    spec: &'s ScanSpec,
    layout: &'s Layout,
    /// The part of the span that the caller has not consumed.
    left: Span,
    has_met_value: bool,
}

impl<'s> StoredPages<'s> {
    fn new(reads: &SideReads, spec: &'s ScanSpec, layout: &'s Layout) -> StoredPages<'s> {
        let scan = reads.scan(ScanSpec { program: None, lock: None, rows_max: 0, ..spec.clone() });
        StoredPages { scan, spec, layout, left: spec.span.clone(), has_met_value: false }
    }

    /// Entries and their rows. The caller must have consumed the previous page.
    async fn next(&mut self) -> SqlResult<Option<(Vec<KeyValue>, Vec<Row>)>> {
        if self.has_met_value && !self.scan.has_ended() {
            return Ok(None);
        }
        let page = self.scan.next_page().await?;
        if page.is_empty() {
            self.left = Span::default();
            return Ok(None);
        }
        let rows = page.iter().map(|it| decode(self.layout, &it.key, &it.value)).collect::<SqlResult<Vec<Row>>>()?;
        self.has_met_value = rows.iter().any(|row| has_unread(row));
        Ok(Some((page, rows)))
    }

    fn consume_through(&mut self, key: &Key) {
        match self.spec.reverse {
            true => self.left.end = key.clone(),
            false => self.left.start = key.successor(),
        }
    }
}

/// Copies of the first rows, with the `wanted` columns loaded.
async fn load_group(reads: &SideReads, layout: &Layout, rows: &[Row], wanted: Wanted<'_>) -> SqlResult<Vec<Row>> {
    let mut group = rows[..group_len(rows.iter().map(|row| unread_bytes(row, wanted)))].to_vec();
    txn::yield_now().await;
    load(reads, layout, &mut group, wanted).await?;
    Ok(group)
}

fn columns_of<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    for expr in exprs {
        columns(expr, &mut |column| _ = found.insert(column));
    }
    found
}

/// The first rows of `spec` that pass its program, whole and not locked, and the rest of its span.
///
/// A constraint check reads without a snapshot, so a value may vanish under it. It gets every row whose fate depends on
/// one, and decides when it reads the row again.
pub async fn filter_page(reads: &SideReads, spec: &ScanSpec) -> SqlResult<(Vec<KeyValue>, Span)> {
    let program = Program::decode(spec.program.as_deref().ok_or(Malformed)?)?.ok_or(Malformed)?;
    let needed = columns_of(&program.filter);
    let is_loaded = |position: usize| !spec.untracked && needed.contains(&position);
    let (mut pages, mut passed) = (StoredPages::new(reads, spec, &program.layout), Vec::new());
    while let Some((entries, rows)) = pages.next().await? {
        let mut done = 0;
        while done < rows.len() {
            for row in load_group(reads, &program.layout, &rows[done..], &is_loaded).await? {
                let KeyValue { key, value, at } = &entries[done];
                done += 1;
                pages.consume_through(key);
                if needed.iter().any(|position| is_unread(&row[*position])) || passes(&program, &row)? {
                    let value = [&[WHOLE_ROW][..], &value[..]].concat().into();
                    passed.push(KeyValue { key: key.clone(), value, at: *at });
                    if passed.len() as u64 == spec.rows_max || passed.len() == BATCH_ROWS {
                        return Ok((passed, pages.left));
                    }
                }
            }
        }
    }
    Ok((passed, pages.left))
}

fn passes(program: &Program, row: &Row) -> SqlResult<bool> {
    let Some(filter) = &program.filter else { return Ok(true) };
    let context = EvalContext::new(&program.settings, &PushedDown)
        .with_params(&program.params)
        .with_times(program.statement_time, program.transaction_time);
    filter.holds(row, &context)
}

/// The results of a fragment over the first rows of `spec`, and the rest of its span.
async fn reduce_page(reads: &SideReads, spec: &ScanSpec, fragment: &Fragment) -> SqlResult<(Vec<KeyValue>, Span)> {
    // The rest of a page that is cut short yields a top-n of its own, and so further rows to load.
    let bytes_max = if matches!(fragment.reduction, Reduction::TopN { .. }) { 32 << 20 } else { 1 << 20 };
    let layout = &fragment.program.layout;
    let (mut pages, mut results, mut bytes) = (StoredPages::new(reads, spec, layout), Vec::new(), 0);
    while let Some((entries, mut rows)) = pages.next().await? {
        let numbers = contributing_rows(fragment, &rows)?;
        let rows: Vec<Row> = numbers.iter().map(|number| std::mem::take(&mut rows[*number])).collect();
        let mut done = 0;
        while done < rows.len() {
            let (count, result) = reduce_first(reads, fragment, &rows[done..]).await?;
            done += count;
            let last = &entries[numbers[done - 1]];
            if let Some(result) = result {
                bytes += result.len();
                results.push(KeyValue { key: last.key.clone(), value: result.into(), at: last.at });
            }
            if bytes >= bytes_max {
                pages.consume_through(&last.key);
                return Ok((results, pages.left));
            }
        }
        pages.consume_through(&entries[entries.len() - 1].key);
    }
    Ok((results, pages.left))
}

/// After a fragment that returns rows has failed on a page: the rows of that page, with the values at the `late` positions
/// unread. A top-n may have surplus ones. `None` if the page has other large values, and the scan has not advanced.
pub async fn unloaded_page(scan: &mut txn::Scan, late: &[usize]) -> SqlResult<Option<Vec<Row>>> {
    let Some(spec) = scan.rest() else { return Ok(None) };
    let Some(fragment) = Fragment::decode(spec.program.as_deref().ok_or(Malformed)?)? else { return Ok(None) };
    let reads = SideReads::of(scan);
    let (mut pages, mut found) = (StoredPages::new(&reads, &spec, &fragment.program.layout), Vec::new());
    while let Some((entries, mut rows)) = pages.next().await? {
        if !are_all_late(&rows, late) {
            return Ok(None);
        }
        found.extend(contributing_rows(&fragment, &rows)?.into_iter().map(|number| std::mem::take(&mut rows[number])));
        pages.consume_through(&entries[entries.len() - 1].key);
    }
    txn::yield_now().await;
    scan.resume_at(pages.left, 0);
    Ok(Some(found))
}

/// [`reduce`] for as many rows as can have their large values loaded together.
pub async fn reduce_first(reads: &SideReads, fragment: &Fragment, rows: &[Row]) -> SqlResult<(usize, Option<Vec<u8>>)> {
    reduce(fragment, &load_group(reads, &fragment.program.layout, rows, ALL).await?)
}

/// The count of leading rows that the result is for, and that result. Only a grouping may leave rows out.
fn reduce(fragment: &Fragment, rows: &[Row]) -> SqlResult<(usize, Option<Vec<u8>>)> {
    let mut reducer = Reducer::new(fragment)?;
    let count =
        reducer.add_until_full(Block::of_rows(fragment.program.layout.width, rows.iter().map(Vec::as_slice))?)?;
    Ok((count, reducer.finish()?))
}

/// The ascending positions of the rows that may show in the result. If the filter and the order need no large value, the
/// fragment first runs without them, so that those of the other rows are never read.
pub fn contributing_rows(fragment: &Fragment, rows: &[Row]) -> SqlResult<Vec<usize>> {
    let (mut trial, width) = (fragment.clone(), fragment.program.layout.width);
    trial.program.layout.width += 1;
    let mut deciding = columns_of(&fragment.program.filter);
    deciding.extend(columns_of(fragment.partition.iter().flat_map(|partition| &partition.keys)));
    deciding.extend(fragment.key_filters.iter().map(|(column, _)| *column));
    match &fragment.reduction {
        Reduction::TopN { keys, .. } => deciding.extend(columns_of(keys.iter().map(|key| &key.expr))),
        _ => trial.reduction = Reduction::Rows { is_wanted: (0..=width).map(|column| column == width).collect() },
    }
    let (mut numbers, mut decidable) = (Vec::new(), Vec::<Row>::new());
    for (number, row) in rows.iter().enumerate() {
        if deciding.is_empty() || deciding.iter().any(|column| is_unread(&row[*column])) {
            numbers.push(number);
        } else {
            let values = row.iter().map(|value| if is_unread(value) { Datum::Null } else { value.clone() });
            decidable.push(values.chain([Datum::Int8(number as i64)]).collect());
        }
    }
    for group in decidable.chunks(BATCH_ROWS) {
        let (_, Some(result)) = reduce(&trial, group)? else { continue };
        let mut tuples = Tuples::new(&result)?;
        while let Some((_, values)) = tuples.take(width + 1, BATCH_ROWS)? {
            numbers.extend(values.chunks(width + 1).map(|tuple| match tuple[width] {
                Datum::Int8(number) => number as usize,
                _ => unreachable!("a row of the trial ends with its number"),
            }));
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}
