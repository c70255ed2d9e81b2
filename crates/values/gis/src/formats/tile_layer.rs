//! The aggregate `ST_AsMVT`, which writes one layer in the Mapbox Vector Tile format, version 2.

use std::collections::BTreeMap;
use std::sync::Arc;

use functions::library::AggregateState;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::postgis::{Coord, Geometry, Shape};
use types::{Datum, EvalContext, Jsonb, RecordValue, SqlType};

const MOVE_TO: u32 = 1;
const LINE_TO: u32 = 2;
const CLOSE_PATH: u32 = 7;

/// The memory that a key or a value takes besides its bytes.
const ENTRY_BYTES: usize = 96;

#[derive(Clone, Message)]
struct Tile {
    #[prost(message, repeated, tag = 3)]
    layers: Vec<Layer>,
}

#[derive(Clone, Message)]
struct Layer {
    #[prost(string, required, tag = 1)]
    name: String,
    /// Each is an encoded [`Feature`].
    #[prost(bytes = "vec", repeated, tag = 2)]
    features: Vec<Vec<u8>>,
    #[prost(string, repeated, tag = 3)]
    keys: Vec<String>,
    /// Each is an encoded [`Value`].
    #[prost(bytes = "vec", repeated, tag = 4)]
    values: Vec<Vec<u8>>,
    #[prost(uint32, required, tag = 5)]
    extent: u32,
    #[prost(uint32, required, tag = 15)]
    version: u32,
}

#[derive(Message)]
struct Feature {
    #[prost(uint64, optional, tag = 1)]
    id: Option<u64>,
    /// Pairs of positions in the layer's keys and values.
    #[prost(uint32, repeated, tag = 2)]
    tags: Vec<u32>,
    /// One more than the dimension.
    #[prost(uint32, tag = 3)]
    kind: u32,
    #[prost(uint32, repeated, tag = 4)]
    commands: Vec<u32>,
}

#[derive(prost::Oneof)]
enum Value {
    #[prost(string, tag = 1)]
    Text(String),
    #[prost(float, tag = 2)]
    Float(f32),
    #[prost(double, tag = 3)]
    Double(f64),
    #[prost(uint64, tag = 5)]
    Unsigned(u64),
    #[prost(sint64, tag = 6)]
    Signed(i64),
    #[prost(bool, tag = 7)]
    Bool(bool),
}

impl Value {
    fn integer(value: i64) -> Value {
        u64::try_from(value).map_or(Value::Signed(value), Value::Unsigned)
    }

    /// `None` for what a tile cannot hold: null, arrays and objects.
    fn of_json(json: &Jsonb) -> Option<Value> {
        Some(match json {
            Jsonb::String(text) => Value::Text(text.to_string()),
            Jsonb::Bool(value) => Value::Bool(*value),
            Jsonb::Number(number) => match number.to_string().parse::<f64>().ok()? {
                whole if whole.fract() == 0.0 && whole.abs() < 9e18 => {
                    Value::integer(number.to_string().parse().unwrap_or(whole as i64))
                }
                other => Value::Double(other),
            },
            _ => return None,
        })
    }
}

#[derive(Clone, Debug)]
pub struct LayerBuilder {
    row_type: SqlType,
    /// It is created for the first row, from whose further arguments it takes its options.
    layer: Option<Layer>,
    geometry_column: usize,
    id_column: Option<usize>,
    keys: BTreeMap<String, u32>,
    values: BTreeMap<Vec<u8>, u32>,
    bytes: usize,
}

impl LayerBuilder {
    pub fn new(row_type: SqlType) -> LayerBuilder {
        let (keys, values) = (BTreeMap::new(), BTreeMap::new());
        LayerBuilder { row_type, layer: None, geometry_column: 0, id_column: None, keys, values, bytes: 0 }
    }

    /// `args` are the row, the layer's name, its extent, and the names of the columns with the geometry and the id.
    fn begin(&mut self, args: &[Datum], columns: &[(Arc<str>, SqlType)]) -> SqlResult<Layer> {
        let option = |at: usize| args.get(at).filter(|value| !value.is_null());
        let text = |at: usize| option(at).map(<&str>::from_datum).transpose();
        let (geometry_name, id_name) = (text(3)?, text(4)?);
        let is_geometry = |(name, ty): &(Arc<str>, SqlType)| {
            ty.base() == SqlType::GEOMETRY && geometry_name.is_none_or(|it| *it == **name)
        };
        self.geometry_column = columns
            .iter()
            .position(is_geometry)
            .ok_or_else(|| SqlError::of_extension("parse_column_keys: no geometry column found"))?;
        if let Some(wanted) = id_name {
            let is_integer = |ty: SqlType| matches!(ty, SqlType::INT2 | SqlType::INT4 | SqlType::INT8);
            let found = columns.iter().position(|(name, ty)| **name == *wanted && is_integer(*ty));
            self.id_column = Some(found.ok_or_else(|| {
                SqlError::of_extension(format!("mvt_agg_transfn: Could not find column '{wanted}' of integer type"))
            })?);
        }
        for (at, (name, ty)) in columns.iter().enumerate() {
            if at != self.geometry_column && Some(at) != self.id_column && ty.base() != SqlType::JSONB {
                self.key(name);
            }
        }
        let extent = option(2).map_or(Ok(4096), i32::from_datum)?;
        let extent = u32::try_from(extent)
            .ok()
            .filter(|it| *it > 0)
            .ok_or_else(|| SqlError::of_extension("mvt_agg_init_context: extent cannot be 0"))?;
        Ok(Layer { name: text(1)?.unwrap_or("default").to_owned(), extent, version: 2, ..Layer::default() })
    }

    fn key(&mut self, name: &str) -> u32 {
        self.keys.get(name).copied().unwrap_or_else(|| {
            self.bytes += ENTRY_BYTES + name.len();
            self.keys.insert(name.to_owned(), self.keys.len() as u32);
            self.keys.len() as u32 - 1
        })
    }

    fn tag(&mut self, name: &str, value: &Value) -> [u32; 2] {
        let (mut encoded, next) = (Vec::new(), self.values.len() as u32);
        value.encode(&mut encoded);
        let bytes = ENTRY_BYTES + encoded.len();
        let position = *self.values.entry(encoded).or_insert(next);
        self.bytes += if position == next { bytes } else { 0 };
        [self.key(name), position]
    }

    fn feature(
        &mut self,
        row: &RecordValue,
        columns: &[(Arc<str>, SqlType)],
        ctx: &EvalContext<'_>,
    ) -> SqlResult<Option<Feature>> {
        let Some(geometry) = row[self.geometry_column].downcast::<Geometry>() else { return Ok(None) };
        let shape = geometry.shape();
        let id = self.id_column.and_then(|at| u64::try_from(i64::from_datum(&row[at]).ok()?).ok());
        let mut feature =
            Feature { id, tags: Vec::new(), kind: u32::from(shape.dimension()) + 1, commands: commands(shape) };
        for (at, ((name, ty), field)) in columns.iter().zip(row.iter()).enumerate() {
            let value = match field {
                _ if at == self.geometry_column || Some(at) == self.id_column => continue,
                Datum::Null => continue,
                Datum::Jsonb(json) => {
                    let Jsonb::Object(pairs) = &**json else { continue };
                    for (key, value) in pairs.iter() {
                        feature.tags.extend(Value::of_json(value).into_iter().flat_map(|value| self.tag(key, &value)));
                    }
                    continue;
                }
                Datum::Bool(value) => Value::Bool(*value),
                Datum::Float4(value) => Value::Float(*value),
                Datum::Float8(value) => Value::Double(*value),
                _ if matches!(*ty, SqlType::INT2 | SqlType::INT4 | SqlType::INT8) => {
                    Value::integer(i64::from_datum(field)?)
                }
                other => Value::Text(other.text_form(*ty, ctx)?),
            };
            feature.tags.extend(self.tag(name, &value));
        }
        Ok(Some(feature))
    }
}

/// The drawing commands for the members of the highest dimension. Each position is relative to the one before.
fn commands(shape: &Shape) -> Vec<u32> {
    let (dimension, mut commands, mut cursor) = (shape.dimension(), Vec::new(), [0_i32; 2]);
    let mut draw = |command: u32, positions: &[Coord]| {
        commands.push(command | ((positions.len().max(1) as u32) << 3));
        for position in positions.iter().map(|coord| coord.xy().map(|ordinate| ordinate as i32)) {
            let steps = [0, 1].map(|axis| position[axis].wrapping_sub(cursor[axis]));
            commands.extend(steps.map(|step| ((step << 1) ^ (step >> 31)).cast_unsigned()));
            cursor = position;
        }
    };
    let leaves = || shape.leaves().filter(|leaf| leaf.dimension() == dimension);
    if dimension == 0 && !shape.is_empty() {
        draw(MOVE_TO, &leaves().flat_map(Shape::coords).collect::<Vec<_>>());
    }
    for path in leaves().flat_map(Shape::paths).filter(|path| dimension > 0 && path.len() > usize::from(dimension)) {
        draw(MOVE_TO, &path[..1]);
        draw(LINE_TO, &path[1..path.len() + 1 - usize::from(dimension)]);
        if dimension == 2 {
            draw(CLOSE_PATH, &[]);
        }
    }
    commands
}

fn by_position<T>(positions: BTreeMap<T, u32>) -> Vec<T> {
    positions.into_iter().map(|(item, position)| (position, item)).collect::<BTreeMap<_, _>>().into_values().collect()
}

impl AggregateState for LayerBuilder {
    fn add(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<()> {
        let row = match &args[0] {
            Datum::Record(row) => row,
            Datum::Null => return Ok(()),
            _ => {
                return Err(SqlError::of_extension("pgis_asmvt_transfn: parameter row cannot be other than a rowtype"));
            }
        };
        let columns = ctx.columns_of(row, self.row_type)?;
        let mut layer = self.layer.take().map_or_else(|| self.begin(args, &columns), Ok)?;
        let same_shape = row.len() > self.geometry_column.max(self.id_column.unwrap_or(0));
        if let Some(feature) = same_shape.then(|| self.feature(row, &columns, ctx)).transpose()?.flatten() {
            self.bytes += size_of::<Vec<u8>>() + feature.encoded_len();
            layer.features.push(feature.encode_to_vec());
        }
        self.layer = Some(layer);
        Ok(())
    }

    fn finish(self: Box<Self>) -> SqlResult<Datum> {
        types::size::reserve_length(self.bytes)?;
        let (keys, values) = (by_position(self.keys), by_position(self.values));
        let layer = self.layer.filter(|layer| !layer.features.is_empty()).map(|layer| Layer { keys, values, ..layer });
        Ok(Datum::Bytea(Tile { layers: Vec::from_iter(layer) }.encode_to_vec().into()))
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn duplicate(&self) -> Box<dyn AggregateState> {
        Box::new(self.clone())
    }
}
