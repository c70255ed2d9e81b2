//! The price of generating the rows of a system view, by the keys that it looks up.

use crate::plan::ViewLookup;

/// Generating the rows of one object, and all rows.
const LOOKUP: f64 = 10.0;
const WHOLE_VIEW: f64 = 10_000.0;

/// A name is priced as if at most so many schemas had it, which keeps it well below the whole view.
const NAMESAKES_MAX: f64 = 100.0;

/// The least number of values to which a view's columns of each kind are restricted. Infinite if there is no such restriction.
#[derive(Clone, Copy)]
pub struct KeyCounts {
    objects: f64,
    names: f64,
    schemas: f64,
}

impl Default for KeyCounts {
    fn default() -> KeyCounts {
        KeyCounts { objects: f64::INFINITY, names: f64::INFINITY, schemas: f64::INFINITY }
    }
}

impl KeyCounts {
    pub fn add(&mut self, lookup: ViewLookup, values: f64) {
        let count = match lookup {
            ViewLookup::Object | ViewLookup::Usually => &mut self.objects,
            ViewLookup::Name => &mut self.names,
            ViewLookup::Schema => &mut self.schemas,
            ViewLookup::Never => return,
        };
        *count = count.min(values);
    }

    /// The number of OIDs or names that the view looks up.
    pub fn objects(self) -> f64 {
        self.objects.min(self.names)
    }

    /// False if the view may generate most of its rows.
    pub fn selects_objects(self) -> bool {
        self.objects().is_finite()
    }

    /// The price in a database of so many schemas.
    pub fn price(self, schemas: usize) -> f64 {
        let schemas = schemas.max(1) as f64;
        let by_name = self.names * self.schemas.min(schemas).min(NAMESAKES_MAX) * LOOKUP;
        let by_schema = self.schemas * (WHOLE_VIEW / schemas).max(LOOKUP);
        (self.objects * LOOKUP).min(by_name).min(by_schema).min(WHOLE_VIEW)
    }
}
