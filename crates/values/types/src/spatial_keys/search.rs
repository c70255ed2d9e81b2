//! Decides which keys a search reads next. The caller does the reading.

use keyspace::Key;

use super::bounds::{AXES, bounds_of, coordinate, position};
use super::entry::{Corner, Entry, Group, NULL, leading_axis, level, z_order};
use crate::Datum;
use crate::modules::geometry::real::TOLERANCE;
use crate::modules::postgis::Geography;

/// Covers the tolerance of the operators, their rounding, and that of positions.
const SLACK: f64 = 4.0 * TOLERANCE;
const RELATIVE_SLACK: f64 = 1e-12;

/// The box operators of PostGIS round both boxes outward to single precision.
const SINGLE_PRECISION_SLACK: f64 = 2.0 * f32::EPSILON as f64;

/// The density of a page is measured by the smallest cell that has so many of its entries.
const SCALE_ENTRIES: usize = 8;

/// The first halvings of a box skip the longest stretches of foreign keys.
const EVEN_HALVINGS: usize = 3;

/// The position of an indexed value's box relative to that of an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Overlaps,
    Contains,
    ContainedBy,
    Same,
    EndsBefore { axis: usize, may_overlap: bool },
    BeginsAfter { axis: usize, may_overlap: bool },
}

/// A condition on boxes: for each axis, the least and greatest position of the lower bound, and those of the upper one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Region([[[u64; 2]; 2]; AXES]);

const ANYWHERE: [u64; 2] = [0, u64::MAX];

/// Adjacent keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece {
    /// All groups from the one with these bytes.
    Groups([u8; 2]),
    /// The keys from one corner of this box to the other, which include all whose lower corner is in it.
    Cell(Entry),
    Nulls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Euclidean,
    Taxicab,
    Chebyshev,
}

/// The value whose nearest neighbours are wanted.
pub struct Target {
    bounds: Vec<[f64; 2]>,
    metric: Metric,
    /// The SRID of a geography, whose distances are arcs.
    globe: Option<i32>,
}

impl Piece {
    pub const VALUES: Piece = Piece::Groups([0, 0]);

    /// The inclusive start and the exclusive end.
    pub fn bounds(&self) -> [Vec<u8>; 2] {
        match self {
            Piece::Groups(first) => [first.to_vec(), vec![NULL]],
            Piece::Cell(cell) => {
                [cell.group.key(cell.low), Key::from(cell.group.key(cell.high)).prefix_end()[..].to_vec()]
            }
            Piece::Nulls => [vec![NULL], vec![NULL + 1]],
        }
    }
}

impl Region {
    pub const ALL: Region = Region([[ANYWHERE; 2]; AXES]);

    pub fn of(relation: Relation, operand: &Datum) -> Region {
        let mut region = Region::ALL;
        let slack = if operand.natural_type().is_postgis_shape() { SINGLE_PRECISION_SLACK } else { RELATIVE_SLACK };
        for (number, bounds) in bounds_of(operand).into_iter().enumerate() {
            let [low, high] = bounds.map(|bound| widened(bound, slack).map(position));
            let (up_to, from) = (|it: [u64; 2]| [0, it[1]], |it: [u64; 2]| [it[0], u64::MAX]);
            region.0[number] = match relation {
                Relation::Overlaps => [up_to(high), from(low)],
                Relation::Contains => [up_to(low), from(high)],
                Relation::ContainedBy => [from(low), up_to(high)],
                Relation::Same => [low, high],
                Relation::EndsBefore { axis, .. } | Relation::BeginsAfter { axis, .. } if axis != number => continue,
                Relation::EndsBefore { may_overlap, .. } => [ANYWHERE, up_to(if may_overlap { high } else { low })],
                Relation::BeginsAfter { may_overlap, .. } => [from(if may_overlap { low } else { high }), ANYWHERE],
            };
        }
        region
    }

    pub fn has(&self, entry: &Entry) -> bool {
        entry.group.axes().all(|axis| {
            let [low, high] = self.0[axis];
            (low[0]..=low[1]).contains(&entry.low[axis]) && (high[0]..=high[1]).contains(&entry.high[axis])
        })
    }

    /// Disjoint pieces with the region's entries in the rest of `piece`, of which `page` has been read. They may begin before its
    /// last entry. They are small around the target if there is one, and otherwise around that entry.
    pub fn divide_rest(&self, piece: Piece, page: &[Entry], target: Option<&Target>) -> Vec<Piece> {
        let (Some(last), false) = (page.last(), matches!(piece, Piece::Nulls)) else { return vec![piece] };
        let (mut pieces, cell) = match piece {
            Piece::Cell(cell) => (Vec::new(), Some(cell)),
            _ => (
                vec![Piece::Groups([last.group.dimensions, last.group.class.saturating_add(1)])],
                self.cell(last.group),
            ),
        };
        let mut keep = |cell: Entry| pieces.extend(z_order(last.low, cell.high).is_le().then_some(Piece::Cell(cell)));
        let page = &page[page.partition_point(|entry| entry.group != last.group)..];
        // Smaller cells would cost more seeks than they save entries.
        let scale = page.windows(SCALE_ENTRIES).map(|run| level(run[0].low, run[SCALE_ENTRIES - 1].low)).min();
        let is_large = |cell: &Entry| scale.is_some_and(|scale| level(cell.low, cell.high) > scale);
        match (cell, target) {
            (None, _) => {}
            (Some(cell), Some(target)) => halve_toward(cell, target.corner_in(&cell), is_large, &mut keep),
            (Some(cell), None) if z_order(last.low, cell.low).is_lt() => {
                halve_evenly(cell, EVEN_HALVINGS, &is_large, &mut keep)
            }
            (Some(cell), None) => {
                let has_page =
                    |cell: &Entry| z_order(cell.low, page[0].low).is_le() && z_order(last.low, cell.high).is_le();
                halve_toward(cell, last.low, has_page, &mut keep);
            }
        }
        pieces
    }

    /// The lower corners that its entries of one group can have.
    fn cell(&self, group: Group) -> Option<Entry> {
        let mut cell = Entry { group, low: [0; AXES], high: [0; AXES] };
        for axis in group.axes() {
            let [low, high] = self.0[axis];
            cell.low[axis] = low[0].max(high[0].saturating_sub(group.side_max()));
            cell.high[axis] = low[1].min(high[1]);
        }
        group.axes().all(|axis| cell.low[axis] <= cell.high[axis]).then_some(cell)
    }
}

impl Target {
    pub fn new(value: &Datum, metric: Metric) -> Target {
        let wider = |[low, high]: [f64; 2]| [widened(low, RELATIVE_SLACK)[0], widened(high, RELATIVE_SLACK)[1]];
        Target {
            bounds: bounds_of(value).into_iter().map(wider).collect(),
            metric,
            globe: value.downcast::<Geography>().map(|it| it.srid),
        }
    }

    /// The lower corner in a cell from which a box of its group is most likely to be near.
    fn corner_in(&self, cell: &Entry) -> Corner {
        let own = |axis: usize| self.bounds.get(axis).map_or(0, |[low, _]| position(*low));
        std::array::from_fn(|axis| {
            own(axis).saturating_sub(cell.group.side_max() / 4).clamp(cell.low[axis], cell.high[axis])
        })
    }

    /// At most the distance of the value that has this entry.
    pub fn distance_min(&self, entry: &Entry) -> f64 {
        let gaps = entry.group.axes().zip(&self.bounds).map(|(axis, &[low, high])| {
            (coordinate(entry.low[axis]) - high).max(low - coordinate(entry.high[axis])).max(0.0)
        });
        let distance = match self.metric {
            // The limit keeps the squares finite.
            Metric::Euclidean => gaps.map(|gap| gap.min(1e150).powi(2)).sum::<f64>().sqrt(),
            Metric::Taxicab => gaps.sum::<f64>(),
            Metric::Chebyshev => gaps.fold(0.0, f64::max),
        };
        self.globe.map_or(distance, |srid| Geography::arc_min(srid, distance)) * (1.0 - RELATIVE_SLACK)
    }

    /// The same for all values in a piece of [`Region::ALL`]. `None` if they are NULL.
    pub fn piece_distance_min(&self, piece: &Piece) -> Option<f64> {
        match piece {
            Piece::Groups(_) => Some(0.0),
            Piece::Cell(cell) => {
                let high = cell.high.map(|position| position.saturating_add(cell.group.side_max()));
                Some(self.distance_min(&Entry { high, ..*cell }))
            }
            Piece::Nulls => None,
        }
    }
}

fn widened(bound: f64, relative_slack: f64) -> [f64; 2] {
    let slack = SLACK + bound.abs().min(f64::MAX) * relative_slack;
    [bound - slack, bound + slack]
}

/// Halves the part of a cell that has the key of `corner`, as long as that is large.
fn halve_toward(mut cell: Entry, corner: Corner, is_large: impl Fn(&Entry) -> bool, keep: &mut impl FnMut(Entry)) {
    while let Some([lower, upper]) = halves(cell).filter(|_| is_large(&cell)) {
        let is_in_upper = z_order(upper.low, corner).is_le();
        keep(if is_in_upper { lower } else { upper });
        cell = if is_in_upper { upper } else { lower };
    }
    keep(cell);
}

fn halve_evenly(cell: Entry, times: usize, is_large: &impl Fn(&Entry) -> bool, keep: &mut impl FnMut(Entry)) {
    match halves(cell).filter(|_| times > 0 && is_large(&cell)) {
        Some(halves) => halves.into_iter().for_each(|half| halve_evenly(half, times - 1, is_large, keep)),
        None => keep(cell),
    }
}

/// Cuts a cell at its highest bit, so that all keys of one half precede those of the other. `None` for a single position.
fn halves(cell: Entry) -> Option<[Entry; 2]> {
    let axis = leading_axis(cell.low, cell.high);
    let bit = (cell.low[axis] ^ cell.high[axis]).checked_ilog2()?;
    let (mut lower, mut upper) = (cell, cell);
    upper.low[axis] = (cell.high[axis] >> bit) << bit;
    lower.high[axis] = upper.low[axis] - 1;
    Some([lower, upper])
}
