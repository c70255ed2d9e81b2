//! Reads large values at a past timestamp, outside a transaction, for change streams.

use bytes::Bytes;
use keyspace::{Span, Timestamp};
use sqlstate::SqlResult;
use txn::{ExportRequest, TxnClient};
use types::references::{self, Reference};
use types::{rows, stored};

use super::chunks::{self, chunk_count, chunk_key, missing_chunk, storage_of};

/// The row that was stored under `key` at this timestamp, with its large values in place of their references.
pub async fn inline_at(client: &TxnClient, at: Timestamp, key: &[u8], row: Bytes) -> SqlResult<Bytes> {
    inline_with(key, row, |span| Box::pin(chunks_at(client, at, span))).await
}

/// Like [`inline_at`]. `read` returns the chunks in a span.
pub async fn inline_with<F>(key: &[u8], row: Bytes, read: impl Fn(Span) -> F) -> SqlResult<Bytes>
where
    F: Future<Output = SqlResult<Vec<Bytes>>>,
{
    if !references::has_references(&row) {
        return Ok(row);
    }
    let (outside, mut columns) = references::split(&row)?;
    let mut out = Vec::with_capacity(row.len() + outside.iter().map(|it| it.length).sum::<usize>());
    rows::start(&mut out);
    for reference in &outside {
        while !columns.is_empty() && stored::take_uint(&mut { columns })? < u64::from(reference.column) {
            let (id, value) = rows::take_column(&mut columns)?;
            stored::put_uint(&mut out, id);
            out.extend_from_slice(value);
        }
        let storage = storage_of(key)?;
        let span = Span::new(chunk_key(storage, reference, 0), chunk_key(storage, reference, chunk_count(reference)));
        let value = join(reference, read(span).await?)?;
        stored::put_uint(&mut out, u64::from(reference.column));
        out.extend_from_slice(&value);
    }
    out.extend_from_slice(columns);
    Ok(out.into())
}

async fn chunks_at(client: &TxnClient, at: Timestamp, span: Span) -> SqlResult<Vec<Bytes>> {
    let (mut next, mut chunks) = (Some(ExportRequest::new(span, None, at)), Vec::new());
    while let Some(request) = next {
        let page = client.export(request).await?;
        chunks.extend(page.versions.into_iter().filter_map(|version| version.value));
        next = page.resume;
    }
    Ok(chunks)
}

fn join(reference: &Reference, parts: Vec<Bytes>) -> SqlResult<Vec<u8>> {
    let mut value = Vec::new();
    for chunk in parts {
        chunks::append(&mut value, reference, &chunk)?;
    }
    if value.len() != reference.length {
        return Err(missing_chunk());
    }
    Ok(chunks::with_present_types(value, reference)?)
}
