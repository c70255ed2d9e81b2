//! Cuts the edges of a figure where they meet another, and finds where each piece lies.

use sqlstate::SqlResult;
use types::modules::postgis::{Coord, check_points};

use super::figure::{Edge, Figure, Location, Role};
use super::segment::{Meeting, Segment};

/// The part of the other figure that contains a piece, apart from its ends. A later variant takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Within {
    Nothing,
    Line,
    Area,
    /// The side is that of the piece.
    Ring {
        is_inside_left: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Piece {
    pub segment: Segment,
    pub role: Role,
    pub within: Within,
    /// Whether it continues the previous piece at a vertex where no other edge meets it.
    pub continues: bool,
}

/// A position that an edge of each figure has.
pub struct Contact {
    pub at: Coord,
    pub roles: [Role; 2],
}

#[derive(Default)]
pub struct Noding {
    /// In the order of the edges. Points have none.
    pub pieces: Vec<Piece>,
    pub contacts: Vec<Contact>,
}

/// What has been found on one edge.
#[derive(Default)]
struct Findings {
    cuts: Vec<Coord>,
    overlaps: Vec<([Coord; 2], Within)>,
}

impl Noding {
    /// With `cuts_own_lines`, the lines of `own` are also cut where they meet each other.
    pub fn new(own: &Figure, other: &Figure, cuts_own_lines: bool) -> SqlResult<Noding> {
        let (mut noding, mut found) = (Noding::default(), Findings::default());
        let mut previous: Option<(u32, Within)> = None;
        for (number, edge) in own.edges.iter().enumerate().filter(|(_, edge)| edge.role != Role::Point) {
            found.cuts.clear();
            found.overlaps.clear();
            other
                .index
                .for_each_overlapping(&edge.segment.bounds(), |at| noding.meet(edge, &other.edges[at], &mut found));
            if cuts_own_lines && edge.role == Role::Line {
                cut_by_own_lines(own, number, &mut found.cuts);
            }
            check_points(noding.pieces.len().max(noding.contacts.len()) + found.cuts.len())?;
            let before = previous.filter(|(path, _)| *path == edge.path).map(|(_, within)| within);
            noding.cut(edge, before, other, &mut found);
            previous = noding.pieces.last().map(|last| (edge.path, last.within));
        }
        Ok(noding)
    }

    fn meet(&mut self, edge: &Edge, other: &Edge, found: &mut Findings) {
        let Some(meeting) = edge.segment.meet(&other.segment).filter(|_| other.role != Role::Point) else { return };
        found.cuts.extend(meeting.points());
        self.contacts.extend(meeting.points().iter().map(|at| Contact { at: *at, roles: [edge.role, other.role] }));
        if let Meeting::Overlap(ends) = meeting {
            let is_parallel = edge.segment.progress(other.segment.from) < edge.segment.progress(other.segment.to);
            let within = match other.role {
                Role::Ring { is_inside_left, .. } => Within::Ring { is_inside_left: is_inside_left == is_parallel },
                _ => Within::Line,
            };
            found.overlaps.push((ends, within));
        }
    }

    /// `before` is the location of the previous piece of the same path.
    fn cut(&mut self, edge: &Edge, before: Option<Within>, other: &Figure, Findings { cuts, overlaps }: &mut Findings) {
        let Segment { from, to } = edge.segment;
        let progress = |point: &Coord| edge.segment.progress(*point);
        let [starts_free, ends_free] = [from, to].map(|end| cuts.iter().all(|cut| progress(cut) != progress(&end)));
        cuts.retain(|cut| progress(&from) < progress(cut) && progress(cut) < progress(&to));
        cuts.sort_by(|a, b| progress(a).total_cmp(&progress(b)));
        cuts.dedup_by(|a, b| progress(a) == progress(b));

        let (first, mut start) = (self.pieces.len(), from);
        for (number, end) in cuts.iter().copied().chain([to]).enumerate() {
            let starts_free = starts_free && number == 0;
            // A vertex is exact, while a midpoint is rounded.
            let probe = match (starts_free, ends_free && number == cuts.len()) {
                (true, _) => from,
                (_, true) => to,
                _ => start.toward(end, 0.5),
            };
            let located =
                || if other.locate_in_area(probe) == Location::Exterior { Within::Nothing } else { Within::Area };
            let inherited = before.filter(|_| starts_free);
            let (segment, within) = (Segment { from: start, to: end }, inherited.unwrap_or_else(located));
            self.pieces.push(Piece { segment, role: edge.role, within, continues: inherited.is_some() });
            start = end;
        }
        let pieces = &mut self.pieces[first..];
        for (ends, within) in overlaps {
            let [a, b] = ends.map(|end| pieces.partition_point(|piece| progress(&piece.segment.from) < progress(&end)));
            interrupt::advance(a.abs_diff(b));
            pieces[a.min(b)..a.max(b)].iter_mut().for_each(|piece| piece.within = piece.within.max(*within));
        }
    }
}

fn cut_by_own_lines(figure: &Figure, number: usize, cuts: &mut Vec<Coord>) {
    let edge = &figure.edges[number];
    figure.index.for_each_overlapping(&edge.segment.bounds(), |at| {
        let other = &figure.edges[at];
        match edge.segment.meet(&other.segment).filter(|_| at != number && other.role == Role::Line) {
            Some(Meeting::Touch(_)) if other.path == edge.path && at.abs_diff(number) == 1 => {}
            meeting => cuts.extend(meeting.iter().flat_map(Meeting::points)),
        }
    });
}
