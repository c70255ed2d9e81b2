//! The identity of a column, by which scans with different layouts share it.

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;
use types::rows::Layout;
use types::stored::Malformed;
use types::{Datum, stored};

use crate::codec::{checked, whole};
use crate::program::{put_layout, take_layout};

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
    fn new(layout: Layout) -> ColumnSource {
        let mut identity = Vec::new();
        put_layout(&mut identity, &layout);
        ColumnSource(Arc::new(Source { hash: FixedState::default().hash_one(&identity), identity, layout }))
    }

    /// The bytes by which a file names the column.
    pub fn identity(&self) -> &[u8] {
        &self.0.identity
    }

    pub fn from_identity(identity: &[u8]) -> Result<ColumnSource, Malformed> {
        checked(whole(identity, take_layout)?, |layout| layout.width == 1).map(ColumnSource::new)
    }

    /// The source of each column of the row of a program's layout.
    pub fn all_of(layout: &Layout) -> Vec<ColumnSource> {
        let mut sources = vec![ColumnSource::default(); layout.width];
        // A key part is found by skipping those before it.
        for (part, (_, position)) in layout.key.iter().enumerate() {
            if let Some(position) = position {
                let mut key = layout.key[..=part].to_vec();
                key.iter_mut().enumerate().for_each(|(own, (_, position))| *position = (own == part).then_some(0));
                let layout = Layout { key, width: 1, ..Layout::default() };
                sources[*position] = ColumnSource::new(layout);
            }
        }
        for (id, position, default) in &layout.value {
            sources[*position] = ColumnSource::in_value(*id, default, layout);
        }
        sources
    }

    fn in_value(id: u32, default: &Datum, whole: &Layout) -> ColumnSource {
        ColumnSource::new(Layout {
            value: vec![(id, 0, default.clone())],
            composites: whole.composites.iter().filter(|(column, _)| *column == id).cloned().collect(),
            zoned: whole.zoned.iter().copied().filter(|column| *column == id).collect(),
            width: 1,
            ..Layout::default()
        })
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
