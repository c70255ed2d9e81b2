//! The shifts between the datums of two systems, and the choice of one for each position.
//!
//! The tables have PROJ's candidates from each system to WGS 84, and between the datums that EPSG links in another way. Any other
//! pair goes through WGS 84.
//!
//! The shifts of a pair may cover only a part of its datums. Elsewhere PROJ either shifts nothing or goes through a third datum,
//! depending on the two systems. Such a position is refused unless both ways give the same result.

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::Bounds;

use super::area::size_on_sphere;
use super::registry;
use super::shift::{Position, Shift};
use super::system::{Datum, Height, System};

/// The EPSG code of the datum.
const WGS_84: i32 = 6326;

/// About five metres on the Earth.
const NEGLIGIBLE_RADIANS: f64 = 8e-7;

pub struct Route {
    /// The first applies where no area does.
    shifts: Vec<Shift>,
    /// The parts of the areas of `shifts`, in their order.
    regions: Vec<Region>,
    /// PROJ knows no way between the datums, and would shift nothing.
    is_unpublished: bool,
    /// One system has heights above a vertical datum, and the other above its ellipsoid. Without a geoid PROJ knows the accuracy of no
    /// shift, and prefers none at all to one whose area has no name.
    needs_geoid: bool,
    /// The shifts through WGS 84, if PROJ may take one where `shifts` has none.
    detours: Vec<Shift>,
}

struct Region {
    shift: usize,
    envelope: Bounds<2>,
    size: f64,
}

impl Route {
    pub fn between(source: &System, target: &System) -> Route {
        let (mut shifts, is_unpublished) = candidates(source, target);
        let is_other = |system: &System| matches!(system.datum, Datum::Registered { code, .. } if code != WGS_84);
        let are_others = is_other(source) && is_other(target);
        let heights = [source.height, target.height];
        let needs_geoid = are_others
            && heights.contains(&Height::Vertical)
            && heights.iter().any(|height| matches!(height, Height::Ellipsoidal | Height::Geocentric));
        let has_gaps = are_others && shifts.iter().any(|shift| shift.is_ballpark);
        let detours = if has_gaps { through_wgs_84(source, target) } else { Vec::new() };
        if shifts.is_empty() {
            shifts.push(Shift::ballpark());
        }
        let mut regions = Vec::new();
        for (number, shift) in shifts.iter().enumerate().filter(|_| shifts.len() > 1) {
            for part in shift.area.0.iter().filter(|part| target.envelope(part).is_some()) {
                let region = |envelope| Region { shift: number, envelope, size: size_on_sphere(part) };
                regions.extend(source.envelope(part).map(region));
            }
        }
        Route { shifts, regions, is_unpublished, needs_geoid, detours }
    }

    /// The most accurate shift whose area has the position, and of those the one with the smallest area. One for the sea never
    /// replaces an earlier candidate.
    pub fn choose(&self, selector: [f64; 2]) -> &Shift {
        let spot = Bounds { min: selector, max: selector };
        let best = self.regions.iter().filter(|region| region.envelope.contains(&spot)).reduce(|best, next| {
            let (old, new) = (&self.shifts[best.shift], &self.shifts[next.shift]);
            let is_better = match new.accuracy.zip(old.accuracy) {
                _ if new.accuracy == old.accuracy => next.size < best.size && (old.is_unnamed || !new.is_unnamed),
                Some((new, old)) => new < old,
                None => false,
            };
            if is_better && !new.is_offshore { next } else { best }
        });
        &self.shifts[best.or(self.regions.first()).map_or(0, |region| region.shift)]
    }

    /// Refuses a shift where PostGIS would give another position, which is not the true one either.
    pub fn check(&self, shift: &Shift, before: Position, after: Position) -> SqlResult<()> {
        let hint = "Transform to SRID 4326 first, or use a PROJ string with +towgs84.";
        if shift.drifts {
            return Err(
                SqlError::not_supported("a datum shift that depends on the date of the coordinates").with_hint(hint)
            );
        }
        let is_far = |to: Position| ((to.0 - before.0) * before.1.cos()).hypot(to.1 - before.1) > NEGLIGIBLE_RADIANS;
        if self.needs_geoid && shift.is_unnamed && is_far(after) {
            return Err(SqlError::not_supported("a change of both the datum and the kind of heights").with_hint(hint));
        }
        let applies = |shift: &&Shift| shift.area.covers(before.0, before.1);
        let is_in_gap = !self.detours.is_empty() && (shift.is_ballpark || !applies(&shift));
        let mut detours = self.detours.iter().filter(applies);
        if (self.is_unpublished || is_in_gap) && is_far(after)
            || is_in_gap && detours.any(|detour| detour.apply(before).is_ok_and(is_far))
        {
            let what = "a change between datums that have no published shift for the position";
            return Err(SqlError::not_supported(what).with_hint(hint));
        }
        Ok(())
    }
}

/// The shifts in PROJ's order, and whether they are not among those that PROJ would find.
fn candidates(source: &System, target: &System) -> (Vec<Shift>, bool) {
    let (from, to, is_indirect) = match (&source.datum, &target.datum) {
        (Datum::Unknown, _) | (_, Datum::Unknown) => return (Vec::new(), false),
        (
            Datum::Registered { code: from, is_indirect: first, .. },
            Datum::Registered { code: to, is_indirect: second, .. },
        ) => (*from, *to, *first || *second),
        _ => return (through_wgs_84(source, target), false),
    };
    let listed = match (from, to) {
        _ if from == to => return (Vec::new(), false),
        (_, WGS_84) if target.area.contains(&source.area) => return (to_wgs_84(source), false),
        (WGS_84, _) if source.area.contains(&target.area) => return (inverted(to_wgs_84(target)), false),
        (_, WGS_84) => Some(to_wgs_84(source)),
        (WGS_84, _) => Some(inverted(to_wgs_84(target))),
        _ if from < to => registry::datum_pair(from, to).map(Shift::listed),
        _ => registry::datum_pair(to, from).map(|numbers| inverted(Shift::listed(numbers))),
    };
    if let Some(shifts) = listed {
        return (restricted(shifts, source, target), false);
    }
    let mut shifts = through_wgs_84(source, target);
    if is_indirect {
        return (shifts, true);
    }
    shifts.retain(|shift| !shift.is_ballpark);
    (restricted(shifts, source, target), false)
}

fn inverted(shifts: Vec<Shift>) -> Vec<Shift> {
    shifts.into_iter().map(Shift::inverse).collect()
}

fn through_wgs_84(source: &System, target: &System) -> Vec<Shift> {
    let (first, second) = (to_wgs_84(source), inverted(to_wgs_84(target)));
    first.iter().flat_map(|first| second.iter().filter_map(|second| first.followed_by(second))).collect()
}

fn to_wgs_84(system: &System) -> Vec<Shift> {
    match &system.datum {
        Datum::Bound(shift) => vec![shift.clone()],
        Datum::Registered { code, shifts, .. } if *code != WGS_84 => Shift::listed(shifts),
        Datum::Registered { .. } | Datum::Unknown => vec![Shift::ballpark()],
    }
}

/// Keeps the shifts that concern both systems. Those that cover most of the smaller system's area come first. Unless one covers
/// all of it, positions outside their areas are not shifted.
fn restricted(mut shifts: Vec<Shift>, source: &System, target: &System) -> Vec<Shift> {
    let smaller = if source.area.size() < target.area.size() { &source.area } else { &target.area };
    let covered = |shift: &Shift| shift.area.intersection(smaller).size();
    // A datum that moves against the other does so on every way between them.
    let mut ballpark = Shift::ballpark();
    ballpark.drifts = shifts.iter().any(|shift| shift.drifts);
    shifts.retain(|shift| !shift.is_ballpark && covered(shift) > 0.0);
    shifts.sort_by(|a, b| {
        let by_accuracy = a.accuracy.unwrap_or_default().total_cmp(&b.accuracy.unwrap_or_default());
        a.accuracy.is_none().cmp(&b.accuracy.is_none()).then(covered(b).total_cmp(&covered(a))).then(by_accuracy)
    });
    if !shifts.iter().any(|shift| shift.area.contains(smaller)) {
        shifts.push(ballpark);
    }
    shifts
}
