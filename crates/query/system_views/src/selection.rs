//! The rows and columns that a scan wants of a view.
//!
//! A generator asks the [`Selection`] for the values of the columns by which it can find objects, and may test further values
//! before it generates a row. It must return every selected row, and may return others.

use std::sync::Arc;

use catalog::virtual_relations::VirtualRelation;
use catalog::{ColumnId, NameMatch, SearchPath, ServerVersion};
use planner::plan::view_request::{Restriction, ViewRequest};
use types::{Datum, Oid};

pub struct Selection<'a> {
    pub relation: &'a VirtualRelation,
    /// By position. Rows may have NULL in the columns that are not used.
    used: Vec<bool>,
    filters: Vec<Filter>,
}

/// A restriction of the column at `position`.
#[derive(Clone)]
pub(crate) struct Filter {
    pub position: usize,
    pub allowed: Allowed,
    pub origin: Origin,
}

/// The lists are sorted, and have no duplicates.
#[derive(Clone)]
pub(crate) enum Allowed {
    Oids(Vec<Oid>),
    Texts(Vec<Arc<str>>),
    Prefix(String),
    NotNull,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// An equality or a list. It finds the objects that a whole view does not list, and returns relations by name.
    Listed,
    /// The keys of a join. They also find unlisted objects, but keep the order of the whole view.
    Joined,
    /// Any other condition. It only leaves out rows of the whole view.
    Implied,
}

impl<'a> Selection<'a> {
    pub fn whole(relation: &'a VirtualRelation) -> Selection<'a> {
        Selection { relation, used: vec![true; relation.table.columns.len()], filters: Vec::new() }
    }

    pub fn new(relation: &'a VirtualRelation, request: &ViewRequest, path: &SearchPath) -> Selection<'a> {
        let columns = &relation.table.columns;
        let position = |id: ColumnId| columns.iter().position(|column| column.id == id);
        let filters = request.restrictions.iter().filter_map(|(id, it)| Filter::new(position(*id)?, it, path));
        let filters: Vec<Filter> = filters.collect();
        let mut used = vec![request.columns.is_none(); columns.len()];
        let read = request.columns.iter().flatten().filter_map(|id| position(*id));
        read.chain(filters.iter().map(|filter| filter.position)).for_each(|at| used[at] = true);
        Selection { relation, used, filters }
    }

    /// The selection of another view, whose column at `position` has the values of `column` of this one.
    pub(crate) fn passed_to<'o>(&self, column: &str, other: &'o VirtualRelation, position: usize) -> Selection<'o> {
        let filters = self.filters_of(column).map(|filter| Filter { position, ..filter.clone() }).collect();
        Selection { filters, ..Selection::whole(other) }
    }

    // ---- columns ----

    pub fn uses(&self, position: usize) -> bool {
        self.used[position]
    }

    pub(crate) fn use_column(&mut self, position: usize) {
        self.used[position] = true;
    }

    pub(crate) fn use_all_columns(&mut self) {
        self.used.fill(true);
    }

    /// A value of a column that is `int4` in the first layout of its relation, and `int2` in that of version 18.
    pub(crate) fn narrowed(&self, value: i32) -> Datum {
        match self.relation.since {
            ServerVersion::V15 => Datum::Int4(value),
            ServerVersion::V18 => Datum::Int2(i16::try_from(value).unwrap_or(i16::MAX)),
        }
    }

    /// `attstattarget` or `stxstattarget`. The layout of version 18 has NULL where the first one has `default`.
    pub(crate) fn statistics_target(&self, target: Option<i32>, default: i32) -> Datum {
        let default = (self.relation.since == ServerVersion::V15).then_some(default);
        target.filter(|target| *target >= 0).or(default).map_or(Datum::Null, |target| self.narrowed(target))
    }

    // ---- rows ----

    fn filters_of(&self, column: &str) -> impl Iterator<Item = &Filter> {
        self.filters.iter().filter(move |filter| self.relation.table.columns[filter.position].name == column)
    }

    /// The filter that allows the fewest values in a column. `None` if any value but NULL may be wanted.
    pub(crate) fn filter(&self, column: &str) -> Option<&Filter> {
        narrowest(self.filters_of(column))
    }

    /// Like [`Selection::filter`], among all columns.
    pub(crate) fn narrowest_filter(&self) -> Option<&Filter> {
        narrowest(self.filters.iter())
    }

    /// The only OIDs that a column may have, in ascending order.
    pub(crate) fn oids(&self, column: &str) -> Option<&[Oid]> {
        match &self.filter(column)?.allowed {
            Allowed::Oids(oids) => Some(oids),
            _ => None,
        }
    }

    /// Like [`Selection::oids`], for a column in which 0 means that there is no object to look up.
    pub(crate) fn valid_oids(&self, column: &str) -> Option<&[Oid]> {
        self.oids(column).filter(|oids| oids.first() != Some(&Oid(0)))
    }

    /// The only texts that a column may have, in ascending order.
    pub(crate) fn texts(&self, column: &str) -> Option<&[Arc<str>]> {
        self.filter(column)?.texts()
    }

    pub(crate) fn admits_oid(&self, column: &str, oid: Oid) -> bool {
        self.filters_of(column).all(|filter| filter.admits_oid(oid))
    }

    pub fn admits_text(&self, column: &str, text: &str) -> bool {
        self.filters_of(column).all(|filter| filter.admits_text(text))
    }

    pub(crate) fn admits_letter(&self, column: &str, letter: char) -> bool {
        self.admits_text(column, letter.encode_utf8(&mut [0; 4]))
    }

    pub(crate) fn admits_null(&self, column: &str) -> bool {
        self.filters_of(column).next().is_none()
    }

    /// True if the row passes all filters.
    pub fn holds(&self, row: &[Datum]) -> bool {
        self.filters.iter().all(|filter| match &row[filter.position] {
            Datum::Null => false,
            Datum::Oid(oid) => filter.admits_oid(Oid(*oid)),
            Datum::Text(text) => filter.admits_text(text),
            _ => true,
        })
    }

    /// True if some column may have no value at all.
    pub(crate) fn is_empty(&self) -> bool {
        self.narrowest_filter().is_some_and(|filter| filter.breadth() == Some(0))
    }

    /// Removes OIDs from all lists.
    pub(crate) fn exclude_oids(&mut self, is_excluded: impl Fn(Oid) -> bool) {
        for filter in &mut self.filters {
            if let Allowed::Oids(oids) = &mut filter.allowed {
                oids.retain(|oid| !is_excluded(*oid));
            }
        }
    }
}

fn narrowest<'f>(filters: impl Iterator<Item = &'f Filter>) -> Option<&'f Filter> {
    filters.filter(|filter| filter.breadth().is_some()).min_by_key(|filter| filter.breadth())
}

impl Filter {
    fn new(position: usize, restriction: &Restriction, path: &SearchPath) -> Option<Filter> {
        let (allowed, origin) = match restriction {
            Restriction::Listed(values) => (Allowed::of(values)?, Origin::Listed),
            Restriction::Joined(values) => (Allowed::of(values)?, Origin::Joined),
            Restriction::Matching(text) => (Allowed::Texts(vec![text.as_str().into()]), Origin::Implied),
            Restriction::Prefix(prefix) => (Allowed::Prefix(prefix.clone()), Origin::Implied),
            Restriction::NotNull => (Allowed::NotNull, Origin::Implied),
            Restriction::OnSearchPath => (Allowed::Oids(sorted(path.schemas.clone())), Origin::Implied),
        };
        Some(Filter { position, allowed, origin })
    }

    /// The number of values, which is unlimited for a prefix. `None` if the filter does not help to find rows.
    fn breadth(&self) -> Option<usize> {
        match &self.allowed {
            Allowed::Oids(oids) => Some(oids.len()),
            Allowed::Texts(texts) => Some(texts.len()),
            Allowed::Prefix(_) => Some(usize::MAX),
            Allowed::NotNull => None,
        }
    }

    pub fn texts(&self) -> Option<&[Arc<str>]> {
        match &self.allowed {
            Allowed::Texts(texts) => Some(texts),
            _ => None,
        }
    }

    /// The searches in an index of names that together find all allowed texts.
    pub fn name_matches(&self) -> Vec<NameMatch<'_>> {
        match &self.allowed {
            Allowed::Texts(texts) => texts.iter().map(|text| NameMatch::Exact(text)).collect(),
            Allowed::Prefix(prefix) => vec![NameMatch::Prefix(prefix)],
            Allowed::Oids(_) | Allowed::NotNull => vec![NameMatch::Prefix("")],
        }
    }

    fn admits_oid(&self, oid: Oid) -> bool {
        match &self.allowed {
            Allowed::Oids(oids) => oids.binary_search(&oid).is_ok(),
            Allowed::Texts(_) | Allowed::Prefix(_) | Allowed::NotNull => true,
        }
    }

    pub fn admits_text(&self, text: &str) -> bool {
        match &self.allowed {
            Allowed::Texts(texts) => texts.binary_search_by(|allowed| str::cmp(allowed, text)).is_ok(),
            Allowed::Prefix(prefix) => text.starts_with(prefix),
            Allowed::Oids(_) | Allowed::NotNull => true,
        }
    }
}

impl Allowed {
    /// `None` unless the values other than NULL are all OIDs or all texts.
    fn of(values: &[Datum]) -> Option<Allowed> {
        let (mut oids, mut texts) = (Vec::new(), Vec::new());
        for value in values {
            match value {
                Datum::Null => {}
                Datum::Oid(oid) if texts.is_empty() => oids.push(Oid(*oid)),
                Datum::Text(text) if oids.is_empty() => texts.push(text.clone()),
                _ => return None,
            }
        }
        Some(if texts.is_empty() { Allowed::Oids(sorted(oids)) } else { Allowed::Texts(sorted(texts)) })
    }
}

/// The different values, in ascending order.
pub(crate) fn sorted<T: Ord>(mut values: Vec<T>) -> Vec<T> {
    values.sort_unstable();
    values.dedup();
    values
}
