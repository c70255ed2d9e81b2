//! One published way from a datum to another.

use std::rc::Rc;

use proj4rs::Proj;
use proj4rs::errors::Result;

use super::area::Area;
use super::registry::{self, ShiftRow};

/// A longitude from Greenwich and a latitude in radians, and a height in metres.
pub type Position = (f64, f64, f64);

#[derive(Clone)]
pub struct Shift {
    /// In metres.
    pub accuracy: Option<f64>,
    pub area: Area,
    /// It is not published, but takes both datums for the same.
    pub is_ballpark: bool,
    pub is_offshore: bool,
    /// Its area has no name, because it is the intersection of others.
    pub is_unnamed: bool,
    pub keeps_height: bool,
    /// Its parameters change noticeably with time.
    pub drifts: bool,
    steps: Vec<Step>,
}

#[derive(Clone)]
enum Step {
    /// Adds to the longitude and the latitude.
    Offset([f64; 2]),
    /// A Helmert transformation of geocentric coordinates. Each end has an ellipsoid and its parameters toward a common frame.
    Helmert([Rc<Proj>; 2]),
}

impl Shift {
    pub fn ballpark() -> Shift {
        Shift::of_row(ShiftRow { accuracy: -1.0, area: Area::world(), flags: "bh", steps: "" })
    }

    /// The shift to WGS 84 of a PROJ string that has `+towgs84`.
    pub fn of_parameters(geographic: Proj) -> Shift {
        let steps = vec![Step::Helmert([Rc::new(geographic), end_of_step("+ellps=WGS84")])];
        Shift { is_ballpark: false, steps, ..Shift::ballpark() }
    }

    pub fn listed(numbers: &str) -> Vec<Shift> {
        registry::shifts(numbers).map(Shift::of_row).collect()
    }

    fn of_row(ShiftRow { accuracy, area, flags, steps }: ShiftRow) -> Shift {
        let step = |text: &str| match text.split_once(" > ") {
            Some((from, to)) => Step::Helmert([from, to].map(end_of_step)),
            None => Step::Offset(registry::numbers(text).map(f64::to_radians)),
        };
        Shift {
            accuracy: (accuracy >= 0.0).then_some(accuracy),
            area,
            is_ballpark: flags.contains('b'),
            is_offshore: flags.contains('o'),
            is_unnamed: flags.contains('u'),
            keeps_height: flags.contains('h'),
            drifts: flags.contains('t'),
            steps: steps.split_terminator("; ").map(step).collect(),
        }
    }

    pub fn inverse(mut self) -> Shift {
        self.steps.reverse();
        for step in &mut self.steps {
            match step {
                Step::Offset(angles) => *angles = angles.map(|angle| -angle),
                Step::Helmert(ends) => ends.reverse(),
            }
        }
        self
    }

    /// Both shifts in turn. `None` if their areas are disjoint.
    pub fn followed_by(&self, next: &Shift) -> Option<Shift> {
        let area = Some(self.area.intersection(&next.area)).filter(|area| !area.is_empty())?;
        // An area keeps its name if the other contains it.
        let named = [(self, next), (next, self)].into_iter().find(|(inner, outer)| outer.area.contains(&inner.area));
        Some(Shift {
            accuracy: self.accuracy.zip(next.accuracy).map(|(first, second)| first + second),
            area,
            is_ballpark: self.is_ballpark || next.is_ballpark,
            is_offshore: named.is_some_and(|(inner, _)| inner.is_offshore),
            is_unnamed: named.is_none_or(|(inner, _)| inner.is_unnamed),
            keeps_height: self.keeps_height || next.keeps_height,
            drifts: self.drifts || next.drifts,
            steps: [&self.steps[..], &next.steps].concat(),
        })
    }

    pub fn apply(&self, mut position: Position) -> Result<Position> {
        for step in &self.steps {
            match step {
                Step::Offset([east, north]) => position = (position.0 + east, position.1 + north, position.2),
                Step::Helmert([from, to]) => proj4rs::transform::transform(from, to, &mut position)?,
            }
        }
        Ok(position)
    }
}

fn end_of_step(text: &str) -> Rc<Proj> {
    let parameters = if text.contains("+towgs84") { "" } else { "+towgs84=0,0,0" };
    let parsed = Proj::from_proj_string(&format!("+proj=longlat {text} {parameters}"));
    Rc::new(parsed.expect("a generated shift is valid"))
}
