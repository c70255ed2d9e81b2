//! Finds the spans of a skip scan, which has conditions on later parts of an index and none on an earlier one.
//!
//! A *group* is the entries that agree in all parts up to the last skipped one. A probe reads the first entry after the
//! previous group, which names the next group. For `id = 7` on `(tenant, id)`:
//!
//! ```text
//!   probe from the start   finds (1, 3)   ──►  span /1/7
//!   probe after /1         finds (4, 2)   ──►  span /4/7
//!   probe after /4         finds nothing
//! ```
//!
//! The probes read the gaps between the groups, so a new group conflicts with a serializable reader. Some probes read a whole
//! page. If that has several groups, they are too small to be worth a request each, and the rest is scanned as it is.

use std::collections::VecDeque;

use keyspace::{Key, Span};
use planner::plan::{KeyMatch, KeyRange, KeyRanges, Scan};
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::Datum;
use types::keys::{self, KeyColumn};

use super::{Targets, Versions, combinations, range_targets};
use crate::Context;
use crate::row_format::{IndexFormat, malformed};
use crate::speculation::WIDTH_MAX;

/// One probe in so many reads a page. With this many groups in it, skipping ends.
const PROBES_PER_SAMPLE: usize = 16;
const SAMPLE_ROWS: u64 = 512;
const DENSE_GROUPS: usize = 3;

pub struct SkipScan {
    /// The spans that are still to be probed, in scan order, each with the length of the prefix that its keys share.
    left: VecDeque<(Span, usize)>,
    /// The key parts from the first skipped one to the last.
    skipped: Vec<KeyColumn>,
    /// The wanted spans of the group whose values are all NULL, in scan order, and that group's prefix.
    pattern: Vec<Span>,
    pattern_prefix: Vec<u8>,
    reverse: bool,
    probes: usize,
}

fn is_skipped(part: &KeyMatch) -> bool {
    matches!(part, KeyMatch::Any)
}

/// The range up to its first skipped part, if it has one.
pub(super) fn leading_parts(range: &KeyRange) -> Option<KeyRange> {
    let first = range.equal.iter().position(is_skipped)?;
    Some(KeyRange { equal: range.equal[..first].to_vec(), ..KeyRange::default() })
}

impl SkipScan {
    /// The range of a scan that skips over key parts.
    pub fn range_of(scan: &Scan) -> Option<&KeyRange> {
        let KeyRanges::Some(ranges) = &scan.ranges else { return None };
        ranges.first().filter(|range| ranges.len() == 1 && range.equal.iter().any(is_skipped))
    }

    /// `None` if the keys do not show where a group ends.
    pub async fn open(
        ctx: &Context,
        index: &IndexFormat,
        range: &KeyRange,
        reverse: bool,
    ) -> SqlResult<Option<SkipScan>> {
        let (Some(leading), Some(last)) = (leading_parts(range), range.equal.iter().rposition(is_skipped)) else {
            return Ok(None);
        };
        let key: Vec<KeyColumn> = index.key.iter().map(|(column, _)| *column).collect();
        let skipped = key[leading.equal.len()..=last].to_vec();
        if index.shard_prefixes().count() > 1 || !skipped.iter().all(|column| keys::restores(column.ty)) {
            return Ok(None);
        }
        let mut of_nulls = [range.clone()];
        of_nulls[0].equal[..=last].fill(KeyMatch::Null);
        let mut pattern = match range_targets(ctx, index, &of_nulls, &[], Versions::OfSnapshot).await? {
            Targets::Spans(spans) => spans,
            Targets::Points(keys) => keys.into_iter().map(Span::point).collect(),
        };
        let pattern_prefix = index.prefixes_of(&vec![Datum::Null; last + 1])?.swap_remove(0);
        let mut left = Vec::new();
        if !pattern.is_empty() {
            for values in combinations(ctx, &key, &leading, &[]).await? {
                let prefix = index.prefixes_of(&values)?.swap_remove(0);
                left.push((Span::prefix(Key::from(&prefix[..])), prefix.len()));
            }
        }
        left.sort_unstable();
        left.dedup();
        if reverse {
            left.reverse();
            pattern.reverse();
        }
        Ok(Some(SkipScan { left: left.into(), skipped, pattern, pattern_prefix, reverse, probes: 0 }))
    }

    pub fn has_ended(&self) -> bool {
        self.left.is_empty()
    }

    /// The next spans in scan order, perhaps none. A consumer that `may_stop` gets those of few groups at first.
    pub async fn next_spans(&mut self, ctx: &Context, may_stop: bool) -> SqlResult<Vec<Span>> {
        let (mut spans, wanted) = (Vec::new(), if may_stop { self.probes.clamp(1, WIDTH_MAX) } else { WIDTH_MAX });
        while spans.len() < wanted
            && let Some((span, shared)) = self.left.pop_front()
        {
            ctx.yield_if_due().await?;
            let is_sample = (self.probes + 1).is_multiple_of(PROBES_PER_SAMPLE);
            self.probes += 1;
            let (groups, is_last) = self.probe(ctx, &span, shared, if is_sample { SAMPLE_ROWS } else { 1 }).await?;
            // A list of many leading values with few entries each is dense too.
            if groups.len() >= DENSE_GROUPS || is_sample && is_last && self.left.len() >= PROBES_PER_SAMPLE {
                spans.push(span);
                spans.extend(self.left.drain(..).map(|(span, _)| span));
            } else if let Some(group) = groups.first() {
                spans.extend(self.pattern.iter().map(|span| self.within(group, span)));
                let rest = if self.reverse {
                    Span::new(span.start, group.clone())
                } else {
                    Span::new(group.prefix_end(), span.end)
                };
                self.left.push_front((rest, shared));
            }
        }
        Ok(spans)
    }

    /// The prefixes of the groups among the first entries of `span`, and whether these are all its entries.
    async fn probe(&self, ctx: &Context, span: &Span, shared: usize, rows_max: u64) -> SqlResult<(Vec<Key>, bool)> {
        let mut scan = ctx.txn().reads().scan(ScanSpec {
            reverse: self.reverse,
            rows_max,
            ..ScanSpec::new(ctx.snapshot(), span.clone())
        });
        let (mut groups, mut count) = (Vec::new(), 0);
        let is_read = scan.visit_page(&mut |key, _| {
            count += 1;
            self.note_group(key, shared, &mut groups).is_some()
        })?;
        if !is_read {
            groups.clear();
            count = 0;
        }
        if count == 0 && !scan.has_ended() {
            for entry in scan.next_page().await? {
                count += 1;
                self.note_group(&entry.key, shared, &mut groups).ok_or_else(|| malformed(&entry.key))?;
            }
        }
        Ok((groups, scan.has_ended() && count < rows_max))
    }

    /// Adds the prefix of an entry's group, unless that is the last one of `groups`. `None` if the key is malformed.
    fn note_group(&self, key: &[u8], shared: usize, groups: &mut Vec<Key>) -> Option<()> {
        if groups.last().is_none_or(|group| !key.starts_with(group)) {
            let mut rest = &key[shared..];
            self.skipped.iter().try_for_each(|column| keys::skip(&mut rest, column))?;
            groups.push(Key::from(&key[..key.len() - rest.len()]));
        }
        Some(())
    }

    /// Moves a span of the pattern into a group.
    fn within(&self, group: &Key, span: &Span) -> Span {
        let moved = |bound: &Key| match bound.strip_prefix(&self.pattern_prefix[..]) {
            Some(rest) => Key::from([&group[..], rest].concat()),
            None => group.prefix_end(),
        };
        Span::new(moved(&span.start), moved(&span.end))
    }
}
