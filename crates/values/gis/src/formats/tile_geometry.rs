//! The squares of a tile grid, and shapes in the integer coordinates of one tile.

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Axes, Bounds, Coord, Geometry, Kind, Shape};

use crate::plane::polygons::{FillRule, Operation, OverlayRule, rings_of};
use crate::plane::simplify::simplify;
use crate::plane::summary::rectangle;
use crate::plane::{key, measure, overlay};

/// The box of a tile, widened by the fraction `margin` of its size on each side. Rows are counted from the top.
pub fn tile_bounds(world: Bounds<2>, zoom: i32, [x, y]: [i32; 2], margin: f64) -> SqlResult<Bounds<2>> {
    let refuse = |what: String| Err(SqlError::of_extension(format!("ST_TileEnvelope: {what}")));
    let size = [0, 1].map(|axis| world.max[axis] - world.min[axis]);
    if margin < -0.5 {
        return refuse(format!("Margin must not be less than -50%, margin={margin:.6}"));
    } else if !size.iter().all(|side| *side > 0.0) {
        return refuse("Geometric bounds are too small".to_owned());
    } else if !(0..32).contains(&zoom) {
        return refuse(format!("Invalid tile zoom value, {zoom}"));
    }
    let count = 2.0_f64.powi(zoom);
    if let Some((axis, value)) =
        [("x", x), ("y", y)].into_iter().find(|(_, value)| !(0.0..count).contains(&f64::from(*value)))
    {
        return refuse(format!("Invalid tile {axis} value, {value}"));
    }
    let left_of = |column: f64| (world.min[0] + size[0] / count * column).clamp(world.min[0], world.max[0]);
    let top_of = |row: f64| (world.max[1] - size[1] / count * row).clamp(world.min[1], world.max[1]);
    let (x, y) = (f64::from(x), f64::from(y));
    Ok(Bounds {
        min: [left_of(x - margin), top_of(y + 1.0 + margin)],
        max: [left_of(x + 1.0 + margin), top_of(y - margin)],
    })
}

/// The members of the highest dimension in a grid of `extent` cells over `bounds`, whose origin is at the top left. With a
/// `margin`, they are cut so many cells outside the tile. `None` if nothing visible is left.
pub fn to_tile(
    geometry: &Geometry,
    bounds: Bounds<2>,
    extent: i32,
    margin: Option<i32>,
) -> SqlResult<Option<Geometry>> {
    let ([width, height], cells) = ([0, 1].map(|axis| bounds.max[axis] - bounds.min[axis]), f64::from(extent));
    if extent <= 0 {
        return Err(SqlError::of_extension("ST_AsMVTGeom: Extent must be greater than 0"));
    } else if width <= 0.0 || height <= 0.0 {
        return Err(SqlError::of_extension("ST_AsMVTGeom: Geometric bounds are too small"));
    }
    let (dimension, Some(own)) = (geometry.shape().dimension(), geometry.bounds()) else { return Ok(None) };
    if dimension > 0 && own.max[0] - own.min[0] < width / cells / 2.0 && own.max[1] - own.min[1] < height / cells / 2.0
    {
        return Ok(None);
    }
    let mut members: Vec<Shape> =
        geometry.shape().leaves().filter(|it| it.dimension() == dimension && !it.is_empty()).cloned().collect();
    let [x_scale, y_scale] = [cells / width, -cells / height];
    for member in &mut members {
        member.change_coords(|it| {
            *it = Coord::new(it.x * x_scale - bounds.min[0] * x_scale, it.y * y_scale - bounds.max[1] * y_scale)
        });
    }
    let mut members = on_grid(members);
    let window = margin.map(|margin| Bounds { min: [0.0; 2], max: [cells; 2] }.expanded([f64::from(margin); 2]));
    let drawn = Bounds::around(members.iter().flat_map(Shape::coords).map(Coord::xy));
    match (dimension, window.filter(|window| !window.contains(&drawn))) {
        (_, Some(window)) if !window.overlaps(&drawn) => return Ok(None),
        (0, Some(window)) => {
            members.retain(|it| it.coords().all(|at| window.expanded([-1.0; 2]).contains(&Bounds::around([at.xy()]))))
        }
        (2, window) => {
            let operands =
                [rings_of(&Shape::collect(members)), window.map_or(Vec::new(), |it| rings_of(&rectangle(it)))];
            let rule = if window.is_some() { OverlayRule::Intersect } else { OverlayRule::Subject };
            members = Operation { operands, rule, fill: FillRule::EvenOdd, keeps_straight_vertices: false }
                .trimmed()
                .run_on_integers()?;
            members.iter_mut().for_each(|polygon| measure::orient(polygon, false));
        }
        (_, Some(window)) => {
            let [shape, window] = [Shape::collect(members), rectangle(window)].map(|it| Geometry::new(it, 0, Axes::XY));
            let cut = overlay::intersection(&shape?, &window?)?;
            members = on_grid(
                cut.shape().leaves().filter(|it| it.dimension() == dimension && !it.is_empty()).cloned().collect(),
            );
        }
        (_, None) => {}
    }
    let shape = if members.len() > 1 { Some(Shape::collect(members)) } else { members.pop() };
    shape.map(|shape| Geometry::new(shape, geometry.srid, Axes::XY)).transpose()
}

/// Rounds the coordinates, and removes the vertices and members that this makes superfluous.
fn on_grid(members: Vec<Shape>) -> Vec<Shape> {
    let round = |mut member: Shape| {
        member.change_coords(|it| *it = Coord::new(it.x.round_ties_even() + 0.0, it.y.round_ties_even() + 0.0));
        let distinct = crate::plane::simplify::rewrite_paths(&member, &mut |path, _, _| {
            let mut path = path.to_vec();
            path.dedup_by_key(|coord| key(*coord));
            path
        })?;
        if distinct.kind() == Kind::Point { Some(distinct) } else { simplify(&distinct, 0.0, false) }
    };
    members.into_iter().filter_map(round).collect()
}
