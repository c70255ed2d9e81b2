//! Random shapes, as EWKT or GeoJSON.

use std::f64::consts::TAU;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// The families of inputs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Family {
    /// Valid shapes on a small grid of integers, where vertices and edges often coincide.
    Grid,
    /// Valid shapes in general position.
    Free,
    /// Any axes and reference systems, numbers of any magnitude, and empty members.
    Any,
    /// Polygons and lines through random positions of the grid. Most are invalid.
    Tangled,
    /// Shapes of up to some hundred kilometres, often at the date line or a pole.
    Globe,
    /// Shapes of the same size in Central Europe.
    Europe,
    /// Numbers that are not finite or overflow, and paths that are too short or open.
    Hostile,
}

const KINDS: [&str; 7] =
    ["Point", "LineString", "Polygon", "MultiPoint", "MultiLineString", "MultiPolygon", "GeometryCollection"];

pub struct Shapes {
    random: StdRng,
    family: Family,
    suffix: &'static str,
    center: [f64; 2],
}

impl Family {
    pub const COMPARED: [Family; 6] =
        [Family::Grid, Family::Free, Family::Any, Family::Tangled, Family::Globe, Family::Europe];

    pub fn table(self) -> String {
        format!("{self:?}_shapes").to_lowercase()
    }
}

impl Shapes {
    pub fn new(family: Family) -> Shapes {
        Shapes { random: StdRng::seed_from_u64(family as u64), family, suffix: "", center: [0.0; 2] }
    }

    /// Two shapes that are near each other, and have the same axes and reference system.
    pub fn pair(&mut self) -> [String; 2] {
        let mut pick = |choices: &[f64]| *choices.choose(&mut self.random).unwrap();
        let (seam, pole, anywhere) =
            (pick(&[179.5, -180.0]), pick(&[88.5, -90.0]), pick(&[-120.0, -1.0, 0.0, 45.0, 90.0]));
        self.center = match self.family {
            Family::Globe => [pick(&[seam, anywhere]), pick(&[pole, anywhere / 2.0, anywhere / 2.0])],
            _ => [10.0, 50.0],
        };
        let srid = match self.family {
            Family::Any => *[0, 4326, 3857].choose(&mut self.random).unwrap(),
            Family::Globe | Family::Europe | Family::Hostile => 4326,
            _ => 0,
        };
        self.suffix =
            if self.family == Family::Any { ["", "", "Z", "M", "ZM"].choose(&mut self.random).unwrap() } else { "" };
        [(); 2].map(|()| format!("SRID={srid};{}", self.tagged(0, true)))
    }

    fn tagged(&mut self, depth: usize, may_be_empty: bool) -> String {
        let kinds: &[usize] = match self.family {
            Family::Tangled => &[1, 2, 2, 2, 4, 5, 5],
            _ if depth > 0 => &[0, 1, 2, 3, 4, 5],
            _ => &[0, 0, 1, 1, 2, 2, 2, 3, 4, 5, 6],
        };
        let kind = *kinds.choose(&mut self.random).unwrap();
        let body = self.body(kind, depth, may_be_empty);
        match self.family {
            Family::Hostile => format!(
                r#"{{"type":"{}","{}":{body}}}"#,
                KINDS[kind],
                if kind == 6 { "geometries" } else { "coordinates" }
            ),
            _ => format!("{} {} {body}", KINDS[kind], self.suffix),
        }
    }

    fn list(&self, items: Vec<String>) -> String {
        if self.family == Family::Hostile { format!("[{}]", items.join(",")) } else { format!("({})", items.join(",")) }
    }

    fn body(&mut self, kind: usize, depth: usize, may_be_empty: bool) -> String {
        if may_be_empty && self.random.random_ratio(1, 30) {
            return if self.family == Family::Hostile { "[]" } else { "EMPTY" }.to_owned();
        }
        let (count, may_be_empty) =
            (self.random.random_range(1..=3), matches!(self.family, Family::Any | Family::Hostile));
        let items = match kind {
            0 if self.family == Family::Hostile => return self.path(1).remove(0),
            0 => self.path(1),
            1 => self.path(if self.family == Family::Hostile { count } else { count + 1 }),
            2 => self.polygon(),
            6 => (0..count).map(|at| self.tagged(depth + 1, may_be_empty && at > 0)).collect(),
            _ => (0..count).map(|at| self.body(kind - 3, depth + 1, may_be_empty && at > 0)).collect(),
        };
        self.list(items)
    }

    fn spot(&mut self) -> [f64; 2] {
        [(); 2].map(|()| self.random.random_range(0.0..8.0))
    }

    fn path(&mut self, count: usize) -> Vec<String> {
        (0..count).map(|_| self.spot()).collect::<Vec<_>>().into_iter().map(|spot| self.position(spot)).collect()
    }

    fn polygon(&mut self) -> Vec<String> {
        let (center, radius) = (self.spot(), self.random.random_range(1.0..5.0));
        let holes = *[0, 0, 1, 1, 2].choose(&mut self.random).unwrap();
        let ring = |shapes: &mut Shapes, radius: f64| {
            let (count, start) = (shapes.random.random_range(3..8), shapes.random.random_range(0.0..TAU));
            let turn = *[TAU, -TAU].choose(&mut shapes.random).unwrap() / f64::from(count);
            let is_tangled =
                matches!(shapes.family, Family::Tangled | Family::Hostile) && shapes.random.random_ratio(1, 3);
            let mut ring = if is_tangled { shapes.path(count as usize) } else { Vec::new() };
            for at in (0..count).filter(|_| !is_tangled) {
                let ((y, x), reach) =
                    ((start + turn * f64::from(at)).sin_cos(), radius * shapes.random.random_range(0.5..1.0));
                ring.push(shapes.position([center[0] + reach * x, center[1] + reach * y]));
            }
            ring.push(ring[0].clone());
            if shapes.family == Family::Hostile && shapes.random.random_ratio(1, 8) {
                ring.truncate(count as usize / 2);
            }
            shapes.list(ring)
        };
        let hole = if self.family == Family::Tangled { 0.7 } else { 0.35 };
        (0..=holes).map(|at| ring(self, if at == 0 { radius } else { radius * hole })).collect()
    }

    fn position(&mut self, [x, y]: [f64; 2]) -> String {
        match self.family {
            Family::Grid | Family::Tangled => format!("{} {}", x.round() + 0.0, y.round() + 0.0),
            Family::Free => format!("{x} {y}"),
            Family::Any => [x, y, x - y, x * y][..2 + self.suffix.len()]
                .iter()
                .map(|it| self.any_number(*it))
                .collect::<Vec<_>>()
                .join(" "),
            Family::Hostile => {
                let odd = ["\"NaN\"", "\"inf\"", "\"-inf\"", "1e308", "-1e308", "1e-320", "1e160", "180", "-90"];
                let [x, y] = [x, y].map(|it| {
                    odd.get(self.random.random_range(0..200)).map_or(it.round().to_string(), |it| (*it).to_owned())
                });
                format!("[{x},{y}]")
            }
            // The offsets are degrees of arc in a plane that touches the globe at the center.
            Family::Globe | Family::Europe => {
                let ([east, north], (sine, cosine)) =
                    ([x, y].map(|it| (it / 2.0 - 2.0).to_radians()), self.center[1].to_radians().sin_cos());
                let (outward, up) = (cosine - north * sine, sine + north * cosine);
                let longitude = (self.center[0] + east.atan2(outward).to_degrees() + 540.0) % 360.0 - 180.0;
                format!("{longitude} {}", up.atan2(east.hypot(outward)).to_degrees())
            }
        }
    }

    fn any_number(&mut self, value: f64) -> String {
        match self.random.random_range(0..12) {
            0 => format!("{}", value * 1e-9),
            1 => format!("{}", -value * 1e17),
            2 | 3 => format!("{}", value * 1e6),
            4..8 => format!("{value:.*}", self.random.random_range(0..4)),
            _ => format!("{}", value - 4.0),
        }
    }
}
