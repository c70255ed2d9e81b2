//! The aggregates.

use functions::FunctionEntry;
use functions::library::AggregateState;
use sqlstate::SqlResult;
use types::convert::IntoDatum;
use types::modules::postgis::{Box2d, Box3d, Geometry};
use types::{Datum, EvalContext, SqlType};

use super::{boxes, constructors, overlays};
use crate::formats::tile_layer::LayerBuilder;

pub fn state_of(function: &FunctionEntry, argument: SqlType) -> Option<Box<dyn AggregateState>> {
    let gathering = |finish| Box::new(Gathering { values: Vec::new(), bytes: 0, finish });
    Some(match (function.name, function.args.len()) {
        ("st_extent", _) => Box::new(Extent { so_far: None, is_flat: true }),
        ("st_3dextent", _) => Box::new(Extent { so_far: None, is_flat: false }),
        ("st_collect" | "st_memcollect", _) => gathering(constructors::collect),
        ("st_makeline", _) => gathering(constructors::make_line),
        ("st_union" | "st_memunion", 1) => gathering(|all| overlays::union(all, None)),
        ("st_asmvt", _) => Box::new(LayerBuilder::new(argument)),
        _ => return None,
    })
}

#[derive(Clone, Debug)]
struct Extent {
    so_far: Option<Box3d>,
    is_flat: bool,
}

impl AggregateState for Extent {
    fn add(&mut self, args: &[Datum], _: &EvalContext<'_>) -> SqlResult<()> {
        if let Some(new) = args[0].downcast().and_then(boxes::box3d) {
            let so_far = self.so_far.get_or_insert(new);
            so_far.bounds = so_far.bounds.union(new.bounds);
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> SqlResult<Datum> {
        if self.is_flat {
            self.so_far.map(|it| Box2d(boxes::flat(it.bounds))).into_datum()
        } else {
            self.so_far.into_datum()
        }
    }

    fn bytes(&self) -> usize {
        0
    }

    fn duplicate(&self) -> Box<dyn AggregateState> {
        Box::new(self.clone())
    }
}

/// An aggregate that needs all its input at once.
#[derive(Clone, Debug)]
struct Gathering {
    values: Vec<Datum>,
    bytes: usize,
    finish: fn(&[&Geometry]) -> SqlResult<Option<Geometry>>,
}

impl AggregateState for Gathering {
    fn add(&mut self, args: &[Datum], _: &EvalContext<'_>) -> SqlResult<()> {
        self.bytes += size_of::<Datum>() + args[0].heap_bytes();
        self.values.push(args[0].clone());
        Ok(())
    }

    fn finish(self: Box<Self>) -> SqlResult<Datum> {
        (self.finish)(&self.values.iter().filter_map(Datum::downcast).collect::<Vec<_>>()).into_datum()
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn duplicate(&self) -> Box<dyn AggregateState> {
        Box::new(self.clone())
    }
}
