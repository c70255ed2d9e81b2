//! Finds a stored row that conflicts with one of a batch, in rounds that each read many spans and then the rows found.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::{KeyValue, ScanSpec};
use types::range_keys::{CLASSES, Extent, Window};
use types::spatial_keys::{Piece, Region, Relation};
use types::{Datum, Row, keys};

use super::ExclusionRead;
use crate::row_format::IndexFormat;
use crate::spans::{SpatialSearch, SpatialSpan};
use crate::write::latest;
use crate::write::plan::{Exclusion, ExclusionScope, IndexPlan};
use crate::{BATCH_ROWS, Context};

/// The most spans and entries of one round.
const ROUND_SPANS: usize = 1024;
const ROUND_ENTRIES: usize = 16_384;

/// From this many rows on, it pays to look up first which length classes are in use.
const CLASS_LOOKUP_ROWS_MIN: usize = 8;

/// A row that is checked.
pub(super) struct Probe {
    /// Its position in the batch.
    number: usize,
    index_row: Row,
    /// The key of its entry, and the beginning of that with the `=` parts.
    pub entry: Key,
    pub prefix: Key,
    /// Of the key part after the prefix, if that is a range and not empty.
    extent: Option<Extent>,
}

pub(super) struct Search<'s> {
    pub ctx: &'s Context,
    pub index: &'s IndexPlan,
    pub exclusion: &'s Exclusion,
    pub read: ExclusionRead,
    /// Sorted by prefix.
    pub probes: &'s [Probe],
}

pub(super) struct Conflict {
    /// The position of the checked row in its batch.
    pub number: usize,
    pub other_key: Key,
    pub other: Row,
}

/// A span of entries to compare with the rows that share its prefix.
struct Stretch<'s> {
    probes: &'s [Probe],
    span: Span,
    reverse: bool,
}

/// An entry that may conflict with some of the rows.
struct Suspect<'s> {
    probes: &'s [Probe],
    entry: Key,
    extent: Option<Extent>,
    row_key: Key,
}

impl Probe {
    /// `None` for a row that can conflict with nothing.
    pub async fn of(
        ctx: &Context,
        index: &IndexPlan,
        exclusion: &Exclusion,
        number: usize,
        row: &Row,
    ) -> SqlResult<Option<Probe>> {
        let format = index.format();
        let index_row = index.index_row(ctx, row).await?;
        let Some(index_row) = index_row.filter(|row| !format.has_distinct_null(row)) else { return Ok(None) };
        let (equal, others) = format.key.split_at(format.key.len() - exclusion.conditions.len());
        let values: Vec<Datum> = equal.iter().map(|(_, position)| index_row[*position].clone()).collect();
        Ok(Some(Probe {
            number,
            entry: format.key_of(&index_row)?,
            prefix: Key::from(format.prefixes_of(&values)?.swap_remove(0)),
            extent: others.first().and_then(|(_, position)| Extent::of(&index_row[*position])),
            index_row: index_row.into_owned(),
        }))
    }
}

impl<'s> Search<'s> {
    pub async fn run(&self) -> SqlResult<Option<Conflict>> {
        let mut scope = self.exclusion.scope_for(self.ctx, self.index, self.read);
        if scope == ExclusionScope::Boxes {
            return Box::pin(self.run_by_boxes()).await;
        }
        let mut pending = self.stretches(scope).await?;
        while !pending.is_empty() {
            let suspects = self.read_round(scope, &mut pending).await?;
            let mut has_changed = false;
            for suspects in suspects.chunks(BATCH_ROWS) {
                if let Some(conflict) = self.compare(suspects, &mut has_changed).await? {
                    return Ok(Some(conflict));
                }
            }
            // If a neighbour has been removed, the entries beyond it may conflict, so the whole prefix is searched.
            if has_changed && scope == ExclusionScope::Neighbours {
                scope = ExclusionScope::Prefix;
                pending = self.stretches(scope).await?;
            }
        }
        Ok(None)
    }

    /// Each row has a search of its own, and they share their requests.
    async fn run_by_boxes(&self) -> SqlResult<Option<Conflict>> {
        let format = self.index.format();
        let position = format.key[format.key.len() - self.exclusion.conditions.len()].1;
        let mut pending: VecDeque<(usize, SpatialSpan)> = VecDeque::new();
        for (at, probe) in self.probes.iter().enumerate() {
            let region = Region::of(Relation::Overlaps, &probe.index_row[position]);
            pending.push_back((
                at,
                SpatialSearch { prefix: probe.prefix[..].to_vec(), part: 0, region }.begin(Piece::VALUES),
            ));
        }
        while !pending.is_empty() {
            self.ctx.yield_if_due().await?;
            let count = SpatialSpan::round_size(pending.iter().map(|(_, span)| span));
            let round: Vec<(usize, SpatialSpan)> = pending.drain(..count).collect();
            let specs: Vec<ScanSpec> = round.iter().map(|(_, it)| self.spec(&it.span(), false, it.limit)).collect();
            let pages = self.ctx.txn().reads().scan_many(specs).await?;
            let (locator, mut suspects) = (self.index.table().locator(format)?, Vec::new());
            for ((at, span), page) in round.into_iter().zip(pages) {
                let ((entries, rest), probes) = (span.advance(page, None)?, &self.probes[at..=at]);
                pending.extend(rest.into_iter().map(|span| (at, span)));
                for (found, _) in entries {
                    if self.may_conflict(&probes[0], &found.key, None) {
                        let row_key = locator.row_key(&found.key, &found.value)?;
                        suspects.push(Suspect { probes, entry: found.key, extent: None, row_key });
                    }
                }
            }
            for suspects in suspects.chunks(BATCH_ROWS) {
                if let Some(conflict) = self.compare(suspects, &mut false).await? {
                    return Ok(Some(conflict));
                }
            }
        }
        Ok(None)
    }

    async fn stretches(&self, scope: ExclusionScope) -> SqlResult<VecDeque<Stretch<'s>>> {
        let groups: Vec<&'s [Probe]> = self.probes.chunk_by(|a, b| a.prefix == b.prefix).collect();
        let mut stretches = VecDeque::new();
        match scope {
            ExclusionScope::Prefix | ExclusionScope::Boxes => {
                for probes in groups {
                    stretches.push_back(Stretch {
                        probes,
                        span: Span::prefix(probes[0].prefix.clone()),
                        reverse: false,
                    });
                }
            }
            ExclusionScope::Neighbours => {
                for probes in self.probes.chunks(1) {
                    let (all, entry) = (Span::prefix(probes[0].prefix.clone()), &probes[0].entry);
                    let above =
                        if self.read == ExclusionRead::BeforeInsert { entry.clone() } else { entry.successor() };
                    stretches.push_back(Stretch { probes, span: Span::new(all.start, entry.clone()), reverse: true });
                    stretches.push_back(Stretch { probes, span: Span::new(above, all.end), reverse: false });
                }
            }
            ExclusionScope::Windows => {
                let classes = self.classes_in_use(&groups).await?;
                for (probes, classes) in groups.into_iter().zip(classes) {
                    for window in Window::touching(probes.iter().filter_map(|probe| probe.extent).collect(), classes) {
                        let span = IndexFormat::window_span(&probes[0].prefix, &window);
                        stretches.push_back(Stretch { probes, span, reverse: false });
                    }
                }
            }
        }
        Ok(stretches)
    }

    /// For each prefix, the classes from that of its first entry to that of its last. The guard keys keep new entries out.
    async fn classes_in_use(&self, groups: &[&[Probe]]) -> SqlResult<Vec<RangeInclusive<u8>>> {
        if self.probes.len() < CLASS_LOOKUP_ROWS_MIN {
            return Ok(vec![1..=CLASSES; groups.len()]);
        }
        let mut specs = Vec::new();
        for probes in groups {
            let span = IndexFormat::window_span(&probes[0].prefix, &Window::of_classes(1, CLASSES));
            specs.extend([false, true].map(|reverse| self.spec(&span, reverse, 1)));
        }
        let ends = self.ctx.txn().reads().scan_many(specs).await?;
        let classes = groups.iter().zip(ends.chunks(2)).map(|(probes, ends)| {
            let class = |end: &Vec<KeyValue>| self.extent_in(&end.first()?.key, &probes[0].prefix).map(Extent::class);
            class(&ends[0]).unwrap_or(1)..=class(&ends[1]).unwrap_or(CLASSES)
        });
        Ok(classes.collect())
    }

    /// Reads a page of the first stretches, and queues their rests.
    async fn read_round(
        &self,
        scope: ExclusionScope,
        pending: &mut VecDeque<Stretch<'s>>,
    ) -> SqlResult<Vec<Suspect<'s>>> {
        self.ctx.yield_if_due().await?;
        let round: Vec<Stretch<'s>> = pending.drain(..pending.len().min(ROUND_SPANS)).collect();
        let limit = if scope == ExclusionScope::Neighbours { 1 } else { ROUND_ENTRIES / round.len() };
        let specs: Vec<ScanSpec> = round.iter().map(|it| self.spec(&it.span, it.reverse, limit)).collect();
        let pages = self.ctx.txn().reads().scan_many(specs).await?;
        let (locator, mut suspects) = (self.index.table().locator(self.index.format())?, Vec::new());
        for (Stretch { probes, span, reverse }, page) in round.into_iter().zip(pages) {
            if let Some(last) = page.last().filter(|_| page.len() >= limit && scope != ExclusionScope::Neighbours) {
                pending.push_back(Stretch { probes, span: Span::new(last.key.successor(), span.end), reverse });
            }
            for found in page {
                let extent =
                    if scope == ExclusionScope::Windows { self.extent_in(&found.key, &probes[0].prefix) } else { None };
                if probes.iter().any(|probe| self.may_conflict(probe, &found.key, extent)) {
                    let row_key = locator.row_key(&found.key, &found.value)?;
                    suspects.push(Suspect { probes, entry: found.key, extent, row_key });
                }
            }
        }
        Ok(suspects)
    }

    /// The conflict of the earliest row. Sets `has_changed` if a suspect's row no longer has its entry.
    async fn compare(&self, suspects: &[Suspect<'s>], has_changed: &mut bool) -> SqlResult<Option<Conflict>> {
        let (ctx, index, format) = (self.ctx, self.index, self.index.format());
        let row_keys: Vec<Key> = suspects.iter().map(|suspect| suspect.row_key.clone()).collect();
        let values = match self.read {
            ExclusionRead::Snapshot => ctx.txn().reads().get(ctx.snapshot().with_own_writes(), &row_keys, None).await?,
            _ => latest::get(ctx, &row_keys, None).await?,
        };
        let rows = latest::decode(ctx, index.table(), &row_keys, values, &|at| index.columns.contains(&at)).await?;
        let (mut earliest, mut unchanged) = (None::<Conflict>, 0);
        for (suspect, other) in suspects.iter().zip(rows) {
            ctx.yield_if_due().await?;
            let Some(other) = other else { continue };
            let Some(index_row) = index.index_row(ctx, &other).await? else { continue };
            let current = format.key_of(&index_row)?;
            unchanged += usize::from(current == suspect.entry);
            if !current.starts_with(&suspect.probes[0].prefix) || format.has_distinct_null(&index_row) {
                continue;
            }
            for probe in suspect.probes {
                if self.may_conflict(probe, &suspect.entry, suspect.extent)
                    && earliest.as_ref().is_none_or(|known| probe.number < known.number)
                    && self.exclusion.conflict(ctx, &probe.index_row, &index_row).await?
                {
                    earliest = Some(Conflict {
                        number: probe.number,
                        other_key: suspect.row_key.clone(),
                        other: other.clone(),
                    });
                }
            }
        }
        *has_changed |= unchanged < suspects.len();
        Ok(earliest)
    }

    /// Decides by the key of an entry alone, and by the extent in it if that is known.
    fn may_conflict(&self, probe: &Probe, entry: &Key, extent: Option<Extent>) -> bool {
        extent.is_none_or(|extent| probe.extent.is_some_and(|own| own.touches(extent)))
            && (probe.entry != *entry || self.read == ExclusionRead::BeforeInsert)
    }

    fn extent_in(&self, entry: &Key, prefix: &Key) -> Option<Extent> {
        let key = &self.index.format().key;
        Extent::of_key(&keys::take(&mut &entry[prefix.len()..], &key[key.len() - self.exclusion.conditions.len()].0)?)
    }

    fn spec(&self, span: &Span, reverse: bool, limit: usize) -> ScanSpec {
        let untracked = self.read != ExclusionRead::Snapshot;
        ScanSpec { reverse, rows_max: limit as u64, untracked, ..latest::scan_spec(self.ctx, span.clone()) }
    }
}
