//! The schema of a Parquet file as a tree of lists, maps, structs and scalars.

use std::ops::Range;

use parquet::basic::{ConvertedType, Repetition};
use parquet::schema::types::Type;

use super::scalar::Scalar;
use crate::Kind;

/// Bounds the recursion over a schema.
const DEPTH_MAX: i16 = 100;

/// The most groups that enclose a field within that bound: the root, and two for each list.
pub const GROUP_DEPTH_MAX: usize = 1 + 2 * DEPTH_MAX as usize;

pub struct Node {
    pub shape: Shape,
    /// The value is NULL at lower definition levels.
    pub defined: i16,
    /// The columns that store it. There is at least one.
    pub columns: Range<usize>,
}

pub enum Shape {
    Scalar(Scalar),
    Struct(Vec<(String, Node)>),
    /// It is empty at the node's own definition level. Further elements have the repetition level `repeated`.
    List {
        element: Box<Node>,
        repeated: i16,
        is_map: bool,
    },
}

#[derive(Clone, Copy, Default)]
struct Levels {
    defined: i16,
    repeated: i16,
    depth: i16,
}

/// The top-level fields.
pub fn fields(root: &Type) -> Result<Vec<(String, Node)>, String> {
    Builder { next_column: 0 }.fields(root, Levels::default())
}

struct Builder {
    next_column: usize,
}

impl Builder {
    fn fields(&mut self, group: &Type, levels: Levels) -> Result<Vec<(String, Node)>, String> {
        if group.get_fields().is_empty() || levels.depth > DEPTH_MAX {
            return Err(format!("its group \"{}\" is empty or nested too deeply", group.name()));
        }
        group.get_fields().iter().map(|field| Ok((field.name().to_owned(), self.field(field, levels)?))).collect()
    }

    fn field(&mut self, field: &Type, outer: Levels) -> Result<Node, String> {
        let outer = Levels { depth: outer.depth + 1, ..outer };
        match repetition(field) {
            Repetition::REQUIRED => self.value(field, outer),
            Repetition::OPTIONAL => self.value(field, Levels { defined: outer.defined + 1, ..outer }),
            Repetition::REPEATED => self.list(outer, false, |builder, inner| builder.value(field, inner)),
        }
    }

    /// The field, apart from its own repetition.
    fn value(&mut self, field: &Type, levels: Levels) -> Result<Node, String> {
        let first = self.next_column;
        let shape = if field.is_primitive() {
            self.next_column += 1;
            Shape::Scalar(Scalar::of(field)?)
        } else if let [repeated] = field.get_fields()
            && repetition(repeated) == Repetition::REPEATED
            && levels.depth <= DEPTH_MAX
            && let annotation @ (ConvertedType::LIST | ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE) =
                field.get_basic_info().converted_type()
        {
            let is_map = annotation != ConvertedType::LIST;
            return self.list(levels, is_map, |builder, inner| match wrapped_element(field, repeated) {
                Some(element) => builder.field(element, inner),
                None => builder.value(repeated, Levels { depth: inner.depth + 1, ..inner }),
            });
        } else {
            Shape::Struct(self.fields(field, levels)?)
        };
        Ok(Node { shape, defined: levels.defined, columns: first..self.next_column })
    }

    fn list(
        &mut self,
        levels: Levels,
        is_map: bool,
        element: impl FnOnce(&mut Builder, Levels) -> Result<Node, String>,
    ) -> Result<Node, String> {
        let inner = Levels { defined: levels.defined + 1, repeated: levels.repeated + 1, ..levels };
        let element = Box::new(element(self, inner)?);
        let is_map = is_map && matches!(&element.shape, Shape::Struct(entry) if entry.len() == 2);
        let columns = element.columns.clone();
        Ok(Node { shape: Shape::List { element, repeated: inner.repeated, is_map }, defined: levels.defined, columns })
    }
}

fn repetition(field: &Type) -> Repetition {
    let info = field.get_basic_info();
    if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED }
}

/// The element of a list with three levels. In the lists of older writers the repeated field is the element itself.
fn wrapped_element<'a>(list: &Type, repeated: &'a Type) -> Option<&'a Type> {
    let is_element =
        repeated.is_primitive() || repeated.name() == "array" || repeated.name() == format!("{}_tuple", list.name());
    (!is_element && repeated.get_fields().len() == 1).then(|| &*repeated.get_fields()[0])
}

impl Node {
    /// Gives plain integers the types that Parquet cannot express. `types` has an entry for each of the node's columns.
    pub fn refine(&mut self, types: &[Option<Scalar>]) {
        let first = self.columns.start;
        match &mut self.shape {
            Shape::Scalar(scalar @ Scalar::Integer { is_signed: true, .. }) => *scalar = types[0].unwrap_or(*scalar),
            Shape::Scalar(_) => {}
            Shape::List { element, .. } => element.refine(types),
            Shape::Struct(fields) => {
                fields.iter_mut().for_each(|(_, node)| node.refine(&types[node.columns.start - first..]));
            }
        }
    }

    /// Takes the `INT96` timestamps for instants.
    pub fn assume_utc(&mut self) {
        match &mut self.shape {
            Shape::Scalar(Scalar::Int96 { is_utc }) => *is_utc = true,
            Shape::Scalar(_) => {}
            Shape::List { element, .. } => element.assume_utc(),
            Shape::Struct(fields) => fields.iter_mut().for_each(|(_, node)| node.assume_utc()),
        }
    }

    /// Reads bytes as text unless they go to a `bytea` or a geometry. Impala and old versions of Hive do not mark their strings.
    /// An `INT96` is in UTC for a `timestamptz`, and a `timestamp` ignores that zone.
    pub fn adapt_to(&mut self, target: &crate::Shape) {
        use crate::Shape as Target;
        match (&mut self.shape, target) {
            (Shape::Scalar(scalar @ Scalar::Geometry { .. }), Target::Bytes) => *scalar = Scalar::Binary,
            (_, Target::Bytes) => {}
            (Shape::Scalar(Scalar::Int96 { is_utc }), Target::Timestamp) => *is_utc = true,
            (Shape::Scalar(scalar @ Scalar::Binary), Target::Spatial) => {
                *scalar = Scalar::Geometry { srid: 0, is_spherical: false };
            }
            (Shape::Scalar(scalar), _) if *scalar == Scalar::Binary => *scalar = Scalar::Text,
            (Shape::List { element, .. }, Target::Array(inner)) => {
                let is_dimension = matches!(element.shape, Shape::List { is_map: false, .. });
                element.adapt_to(if is_dimension { target } else { inner });
            }
            (Shape::List { element, .. }, Target::Hstore) => element.adapt_to(target),
            (Shape::Struct(entry), Target::Hstore) => entry.iter_mut().for_each(|(_, node)| node.adapt_to(target)),
            (Shape::Struct(fields), Target::Composite(targets)) => {
                for (name, node) in fields {
                    targets.iter().filter(|(field, _)| *field == *name).for_each(|(_, target)| node.adapt_to(target));
                }
            }
            _ => {}
        }
    }

    /// The type of a new column. Only a list of scalars is an array, because the rows of an array have equal lengths.
    pub fn column_type(&self) -> (Kind, String) {
        match &self.shape {
            Shape::Scalar(scalar) => (scalar.kind(), scalar.sql_type()),
            Shape::List { element, .. } if let Shape::Scalar(scalar) = &element.shape => {
                (Kind::Array, scalar.sql_type() + "[]")
            }
            Shape::List { .. } | Shape::Struct(_) => (Kind::Json, Kind::Json.sql_type().to_owned()),
        }
    }
}
