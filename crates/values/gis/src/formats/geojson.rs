//! Writes the geometry objects and the features of GeoJSON (RFC 7946).

use sqlstate::{SqlError, SqlResult};
use types::json::escape_into;
use types::modules::postgis::{Axes, Bounds, Coord, Geography, Geometry, Kind, Shape, WGS_84, write_number};
use types::{EvalContext, RecordValue, SqlType};

/// The bits of the argument `options` of `ST_AsGeoJSON`.
const WITH_BOX: i32 = 1;
pub const WITH_SHORT_CRS: i32 = 2;
const WITH_LONG_CRS: i32 = 4;
const WITH_CRS_UNLESS_WGS_84: i32 = 8;

pub fn text(geometry: &Geometry, digits: i32, options: i32) -> SqlResult<String> {
    let srid = geometry.srid;
    let mut writer = Writer { out: String::new(), digits, axes: Axes { z: geometry.axes().z, m: false } };
    let prefix = match srid {
        0 => None,
        _ if options & WITH_LONG_CRS != 0 => Some("urn:ogc:def:crs:EPSG::"),
        _ => (options & WITH_SHORT_CRS != 0 || options & WITH_CRS_UNLESS_WGS_84 != 0 && srid != WGS_84)
            .then_some("EPSG:"),
    };
    writer.object(geometry.shape(), &|writer| {
        if let Some(prefix) = prefix {
            writer.out.push_str(&format!(r#""crs":{{"type":"name","properties":{{"name":"{prefix}{srid}"}}}},"#));
        }
        if options & WITH_BOX != 0 && !geometry.is_empty() {
            writer.bounds(geometry.shape());
        }
    })?;
    Ok(writer.out)
}

struct Writer {
    out: String,
    digits: i32,
    axes: Axes,
}

impl Writer {
    fn object(&mut self, shape: &Shape, write_other_members: &dyn Fn(&mut Writer)) -> SqlResult<()> {
        self.out.extend([r#"{"type":""#, shape.kind().name(), r#"","#]);
        write_other_members(self);
        if let Shape::Multi(Kind::GeometryCollection, members) = shape {
            self.out.push_str(r#""geometries":["#);
            for (at, member) in members.iter().enumerate().filter(|_| !shape.is_empty()) {
                if member.kind() == Kind::GeometryCollection {
                    return Err(SqlError::of_extension("GeoJson: geometry not supported."));
                }
                self.out.push_str(if at == 0 { "" } else { "," });
                self.object(member, &|_| {})?;
            }
            self.out.push(']');
        } else {
            self.out.push_str(r#""coordinates":"#);
            self.coordinates(shape);
        }
        self.out.push('}');
        Ok(())
    }

    fn bounds(&mut self, shape: &Shape) {
        let bounds = Bounds::around(shape.coords().map(|coord| [coord.x, coord.y, coord.z]));
        let (count, digits) = (self.axes.count(), self.digits.clamp(0, 300) as usize);
        self.out.push_str(r#""bbox":"#);
        self.list([&bounds.min[..count], &bounds.max[..count]].concat(), |writer, it| {
            writer.out.push_str(&format!("{it:.digits$}"))
        });
        self.out.push(',');
    }

    fn coordinates(&mut self, shape: &Shape) {
        match shape {
            Shape::Point(Some(point)) => self.position(point),
            Shape::Line(line) => self.list(line, Writer::position),
            Shape::Polygon(rings) => self.list(rings, |writer, ring| writer.list(ring, Writer::position)),
            Shape::Multi(_, members) if !shape.is_empty() => self.list(members, Writer::coordinates),
            _ => self.out.push_str("[]"),
        }
    }

    fn position(&mut self, coord: &Coord) {
        self.list(self.axes.ordinates(*coord), |writer, ordinate| {
            write_number(&mut writer.out, ordinate, writer.digits)
        });
    }

    fn list<T>(&mut self, items: impl IntoIterator<Item = T>, write: impl Fn(&mut Writer, T)) {
        interrupt::checkpoint();
        self.out.push('[');
        for (at, item) in items.into_iter().enumerate() {
            self.out.push_str(if at == 0 { "" } else { "," });
            write(self, item);
        }
        self.out.push(']');
    }
}

/// How a row becomes a feature. An empty name means the first column with a shape, or no id.
pub struct Feature<'a> {
    pub geometry_column: &'a str,
    pub id_column: &'a str,
    pub digits: i32,
    pub is_pretty: bool,
}

impl Feature<'_> {
    pub fn text(&self, row: &RecordValue, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
        let (mut geometry, mut id, mut properties) = (None, None, Vec::new());
        for ((name, ty), value) in ctx.columns_of(row, ty)?.iter().zip(row.iter()) {
            let is_named = self.geometry_column.is_empty() || **name == *self.geometry_column;
            let mut json = String::new();
            if geometry.is_none() && is_named && ty.is_postgis_shape() {
                let shape = value.downcast::<Geometry>().or(value.downcast::<Geography>().map(|it| &**it));
                geometry =
                    Some(shape.map_or(Ok("null".to_owned()), |it| text(it, self.digits, WITH_CRS_UNLESS_WGS_84))?);
            } else if **name == *self.id_column {
                id = Some(functions::write_json(&mut json, value, *ty, ctx).map(|()| json)?);
            } else {
                escape_into(&mut json, name).expect("writing to a string does not fail");
                json.push_str(": ");
                properties.push(functions::write_json(&mut json, value, *ty, ctx).map(|()| json)?);
            }
        }
        let geometry = geometry.ok_or_else(|| SqlError::invalid_parameter("geometry column is missing"))?;
        let id = match id {
            Some(id) => format!(r#", "id": {id}"#),
            None if self.id_column.is_empty() => String::new(),
            None => {
                return Err(SqlError::invalid_parameter(format!(
                    "Specified id column '{}' is missing",
                    self.id_column
                )));
            }
        };
        let properties = properties.join(if self.is_pretty { ",\n " } else { ", " });
        Ok(format!(r#"{{"type": "Feature", "geometry": {geometry}{id}, "properties": {{{properties}}}}}"#))
    }
}
