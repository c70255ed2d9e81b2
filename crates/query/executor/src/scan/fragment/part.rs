//! Some consecutive spans of a fragment's scan, which are read page by page.

use std::collections::VecDeque;

use columnar::BlockPage;
use columnar::fragment::Tuples;
use keyspace::Span;
use sqlstate::{SqlError, SqlResult};
use txn::KeyValue;
use types::stored::Malformed;
use types::{Datum, Row};

use crate::large_values::{is_undecodable, next_page, unloaded_page};
use crate::prefetch::Producer;
use crate::row_format::malformed;
use crate::{BATCH_ROWS, Batch};

pub struct Part {
    /// One for each span that has not been read to its end.
    scans: VecDeque<txn::Scan>,
    pub(super) width: usize,
    /// The positions whose large values may stay unread.
    late: Vec<usize>,
}

/// The decoded response to one request.
#[derive(Default)]
pub struct Page {
    pub batches: VecDeque<Batch>,
    /// An estimate of their memory.
    pub bytes: usize,
    /// The rows that have passed the filter.
    pub rows_passed: u64,
    pub may_have_unread: bool,
}

/// The response to one request.
pub(super) enum Response {
    /// Each value is a result of the fragment.
    Results(Vec<KeyValue>),
    /// The rows of a page with large values, which may be unread.
    Rows(Vec<Row>),
}

impl Part {
    pub fn new(scans: VecDeque<txn::Scan>, width: usize) -> Part {
        Part { scans, width, late: Vec::new() }
    }

    /// For a fragment that returns the rows of its scan.
    pub fn leaving_unread(self, late: Vec<usize>) -> Part {
        Part { late, ..self }
    }

    /// `None` at the end.
    pub async fn next(&mut self) -> SqlResult<Option<Page>> {
        Ok(match self.request().await? {
            None => None,
            Some(Response::Rows(rows)) => Some(Page::of_rows(rows)),
            Some(Response::Results(entries)) => {
                let mut page = Page::default();
                for entry in entries {
                    page.add(&entry.value, self.width).map_err(|_| malformed(&entry.key))?;
                }
                Some(page)
            }
        })
    }

    /// Takes the next page from a replica on this node, before the fragment has run. Returns false if it needs a request.
    pub(super) fn take_blocks(&mut self, page: &mut BlockPage) -> SqlResult<bool> {
        while self.scans.pop_front_if(|scan| scan.has_ended()).is_some() {}
        self.scans.front_mut().map_or(Ok(false), |scan| Ok(scan.take_blocks(page)?))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.scans.iter().all(txn::Scan::has_ended)
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        self.scans.iter().filter_map(|scan| Some(scan.rest()?.span)).collect()
    }

    /// See [`txn::Scan::fence`].
    pub(super) async fn fence(&mut self) -> bool {
        let Some(scan) = self.scans.front_mut() else { return false };
        scan.fence().await
    }

    /// `None` at the end.
    pub(super) async fn request(&mut self) -> SqlResult<Option<Response>> {
        while let Some(scan) = self.scans.front_mut() {
            let entries = match self.late.is_empty() {
                true => next_page(scan).await?,
                false => match scan.next_page().await.map_err(SqlError::from) {
                    Err(error) if is_undecodable(&error) => match Box::pin(unloaded_page(scan, &self.late)).await? {
                        Some(rows) => return Ok(Some(Response::Rows(rows))),
                        None => next_page(scan).await?,
                    },
                    outcome => outcome?,
                },
            };
            if entries.is_empty() {
                self.scans.pop_front();
                // A range on this node responds without suspending the task, and there may be many empty spans.
                tokio::task::consume_budget().await;
                continue;
            }
            return Ok(Some(Response::Results(entries)));
        }
        Ok(None)
    }
}

impl Producer for Part {
    type Item = Page;

    async fn produce(&mut self) -> SqlResult<Option<Page>> {
        self.next().await
    }

    fn bytes(page: &Page) -> usize {
        page.bytes
    }

    fn track_rest(&self) {
        self.scans.iter().for_each(txn::Scan::track_rest);
    }
}

impl Page {
    pub(super) fn of_rows(rows: Vec<Row>) -> Page {
        let rows = Batch::from(rows);
        let (bytes, rows_passed, mut rest) = (rows.bytes(), rows.len() as u64, rows.into_iter());
        let batches = std::iter::from_fn(|| rest.next_batch(BATCH_ROWS)).collect();
        Page { batches, bytes, rows_passed, may_have_unread: true }
    }

    pub(super) fn add(&mut self, result: &[u8], width: usize) -> Result<(), Malformed> {
        let mut tuples = Tuples::new(result)?;
        self.rows_passed += tuples.rows_passed;
        self.bytes += result.len();
        while let Some((rows, values)) = tuples.take(width, BATCH_ROWS)? {
            self.bytes += (values.len() + 1) * size_of::<Datum>();
            self.batches.push_back(Batch::from_values(values, rows));
        }
        Ok(())
    }
}
