//! The area of use of a system or a shift.

use smallvec::{SmallVec, smallvec};
use types::modules::postgis::Bounds;

pub const WORLD: Bounds<2> = Bounds { min: [-180.0, -90.0], max: [180.0, 90.0] };

/// Boxes in degrees. An area that crosses the date line has one on each side.
#[derive(Clone)]
pub struct Area(pub SmallVec<[Bounds<2>; 2]>);

impl Area {
    pub fn world() -> Area {
        Area(smallvec![WORLD])
    }

    pub fn new([west, south, east, north]: [f64; 4]) -> Area {
        let part = |west, east| Bounds { min: [west, south], max: [east, north] };
        Area(if west <= east { smallvec![part(west, east)] } else { smallvec![part(west, 180.0), part(-180.0, east)] })
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn intersection(&self, other: &Area) -> Area {
        let pairs = self.0.iter().flat_map(|a| other.0.iter().map(move |b| (a, b)));
        let shared = pairs.map(|(a, b)| Bounds {
            min: [0, 1].map(|axis| a.min[axis].max(b.min[axis])),
            max: [0, 1].map(|axis| a.max[axis].min(b.max[axis])),
        });
        Area(shared.filter(|part| size_on_sphere(part) > 0.0 && part.min[0] < part.max[0]).collect())
    }

    pub fn contains(&self, other: &Area) -> bool {
        other.0.iter().all(|inner| self.0.iter().any(|outer| outer.contains(inner)))
    }

    /// Takes radians.
    pub fn covers(&self, longitude: f64, latitude: f64) -> bool {
        let spot = [(longitude.to_degrees() + 180.0).rem_euclid(360.0) - 180.0, latitude.to_degrees()];
        self.0.iter().any(|part| part.contains(&Bounds { min: spot, max: spot }))
    }

    pub fn size(&self) -> f64 {
        self.0.iter().map(size_on_sphere).sum()
    }
}

/// The area of a box on the unit sphere.
pub fn size_on_sphere(Bounds { min, max }: &Bounds<2>) -> f64 {
    (max[0] - min[0]).to_radians() * (max[1].to_radians().sin() - min[1].to_radians().sin())
}
