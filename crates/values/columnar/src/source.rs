//! The identity of a column, by which scans with different layouts share it.

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use types::rows::Layout;
use types::{Datum, stored};

const IN_KEY: u8 = 0;
const IN_VALUE: u8 = 1;

/// A longer value is not likely to be a word, or to repeat.
const SHORT_BYTES_MAX: usize = 32;

/// Where a column is in the entries of an index, and how it is decoded. Equal sources give equal columns.
#[derive(Clone, Debug, Default)]
pub struct ColumnSource(Arc<Source>);

#[derive(Debug, Default)]
struct Source {
    /// An encoding of `layout`.
    identity: Vec<u8>,
    /// Of `identity`. A scan compares its sources with those of every cached block.
    hash: u64,
    /// Of this column alone.
    layout: Layout,
}

impl PartialEq for ColumnSource {
    fn eq(&self, other: &ColumnSource) -> bool {
        self.0.hash == other.0.hash && self.0.identity == other.0.identity
    }
}

impl ColumnSource {
    fn new(identity: Vec<u8>, layout: Layout) -> ColumnSource {
        ColumnSource(Arc::new(Source { hash: FixedState::default().hash_one(&identity), identity, layout }))
    }

    /// The source of each column of the row of a program's layout.
    pub fn all_of(layout: &Layout) -> Vec<ColumnSource> {
        let mut sources = vec![ColumnSource::default(); layout.width];
        // A key part is found by skipping those before it.
        let mut parts = vec![IN_KEY];
        for (part, (column, position)) in layout.key.iter().enumerate() {
            stored::put_type(&mut parts, column.ty);
            parts.push(u8::from(column.descending) | u8::from(column.nulls_first) << 1);
            if let Some(position) = position {
                let mut key = layout.key[..=part].to_vec();
                key.iter_mut().enumerate().for_each(|(own, (_, position))| *position = (own == part).then_some(0));
                let layout = Layout { key, width: 1, ..Layout::default() };
                sources[*position] = ColumnSource::new(parts.clone(), layout);
            }
        }
        for (id, position, default) in &layout.value {
            sources[*position] = ColumnSource::in_value(*id, default, layout);
        }
        sources
    }

    fn in_value(id: u32, default: &Datum, whole: &Layout) -> ColumnSource {
        let layout = Layout {
            value: vec![(id, 0, default.clone())],
            composites: whole.composites.iter().filter(|(column, _)| *column == id).cloned().collect(),
            zoned: whole.zoned.iter().copied().filter(|column| *column == id).collect(),
            width: 1,
            ..Layout::default()
        };
        let mut identity = vec![IN_VALUE];
        stored::put_uint(&mut identity, u64::from(id));
        stored::put(&mut identity, default);
        identity.push(u8::from(!layout.zoned.is_empty()));
        layout.composites.iter().for_each(|(_, fields)| fields.put(&mut identity));
        ColumnSource::new(identity, layout)
    }

    /// The columns besides `known` that are short in the stored row `value`. They are taken to need no default and no
    /// conversion. If that is wrong, no scan asks for them.
    pub fn short_ones_in<'v>(value: &'v [u8], known: &'v [ColumnSource]) -> impl Iterator<Item = ColumnSource> + 'v {
        let mut rest = Layout::default().inline_columns(value).unwrap_or_default();
        let columns = std::iter::from_fn(move || {
            let (id, before) = (u32::try_from(stored::take_uint(&mut rest).ok()?).ok()?, rest.len());
            stored::skip(&mut rest).ok()?;
            Some((id, before - rest.len()))
        });
        let is_known = move |id: u32| known.iter().flat_map(|it| &it.layout().value).any(|(own, ..)| *own == id);
        let short = columns.filter(move |(id, bytes)| *bytes <= SHORT_BYTES_MAX && !is_known(*id));
        short.map(|(id, _)| ColumnSource::in_value(id, &Datum::Null, &Layout::default()))
    }

    /// The layout whose row consists of these different columns of one index.
    pub fn layout_of(sources: &[ColumnSource]) -> Layout {
        let mut all = Layout { width: sources.len(), ..Layout::default() };
        for (position, own) in sources.iter().map(ColumnSource::layout).enumerate() {
            if let Some(last) = own.key.len().checked_sub(1) {
                let further_parts = own.key.get(all.key.len()..).unwrap_or_default();
                all.key.extend_from_slice(further_parts);
                all.key[last].1 = Some(position);
            }
            all.value.extend(own.value.iter().map(|(id, _, default)| (*id, position, default.clone())));
            all.composites.extend_from_slice(&own.composites);
            all.zoned.extend_from_slice(&own.zoned);
        }
        all.value.sort_by_key(|(id, ..)| *id);
        all
    }

    pub fn is_in_key(&self) -> bool {
        self.layout().value.is_empty()
    }

    /// The layout of this column alone.
    pub(crate) fn layout(&self) -> &Layout {
        &self.0.layout
    }
}
