//! What planning read from the catalog. A plan stays valid while the same reads give the same results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use types::Oid;

use super::Catalog;
use super::objects::{Objects, Oids};
use crate::descriptor::{Descriptor, DescriptorId, NameClass};

/// Smaller numbers of schemas count as this one.
const FEW_SCHEMAS: usize = 8;

/// The lookups on a [`Catalog::recording`] with their results, including those that found nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct Lookups {
    pub descriptors: BTreeMap<DescriptorId, Option<Descriptor>>,
    pub names: BTreeMap<(NameClass, Oid, String), Oids>,
    pub children: BTreeMap<(NameClass, Oid), Vec<Oid>>,
    /// By database.
    pub schema_counts: BTreeMap<Oid, usize>,
    /// The lookups behind each [`Catalog::derived`] value that was used.
    pub derived: Vec<Arc<CatalogReads>>,
    /// A lookup that is not tracked individually was made, so any change may matter.
    pub everything: bool,
}

impl Lookups {
    fn repeat_on(&self, objects: &Objects) -> bool {
        let is_unchanged = |(id, then): (&DescriptorId, &Option<Descriptor>)| match (then, objects.descriptors.get(id))
        {
            (Some(then), Some(now)) => then.is_same(&now.descriptor),
            (then, now) => then.is_none() && now.is_none(),
        };
        let is_similar = |then: usize, now: usize| then.max(now) < 2 * then.min(now).max(FEW_SCHEMAS);
        !self.everything
            && self.schema_counts.iter().all(|(database, then)| is_similar(*then, objects.schema_count(*database)))
            && self.derived.iter().all(|reads| reads.repeat_on(objects))
            && self.descriptors.iter().all(is_unchanged)
            && self.names.iter().all(|((class, parent, name), oids)| objects.named(*class, *parent, name) == &oids[..])
            && self.children.iter().all(|((class, parent), oids)| objects.children(*class, *parent) == *oids)
    }
}

/// The result of [`Catalog::reads`].
#[derive(Debug)]
pub struct CatalogReads {
    lookups: Lookups,
    temporary_schema: Option<Oid>,
    /// The generation of the last catalog for which the reads were valid.
    valid_for: AtomicU64,
}

impl CatalogReads {
    /// True if every recorded lookup gives the same result in `catalog`. It is one comparison if the catalog has not changed
    /// since the last call.
    pub fn is_valid(&self, catalog: &Catalog) -> bool {
        self.valid_for.load(Ordering::Relaxed) == catalog.objects.generation()
            || self.temporary_schema == catalog.temporary_schema() && self.repeat_on(&catalog.objects)
    }

    pub(super) fn repeat_on(&self, objects: &Objects) -> bool {
        let generation = objects.generation();
        if self.valid_for.load(Ordering::Relaxed) == generation {
            return true;
        }
        let is_valid = self.lookups.repeat_on(objects);
        if is_valid {
            self.valid_for.store(generation, Ordering::Relaxed);
        }
        is_valid
    }
}

impl Catalog {
    /// A copy that records every lookup. Resolve the search path, bind and optimise on it, then call [`Catalog::reads`].
    pub fn recording(&self) -> Catalog {
        Catalog { recorder: Some(Default::default()), ..self.clone() }
    }

    /// The lookups so far on a [`Catalog::recording`]. On any other catalog, the result is valid for that catalog only.
    pub fn reads(&self) -> CatalogReads {
        let untracked = || Lookups { everything: true, ..Lookups::default() };
        CatalogReads {
            lookups: self.recorder.as_ref().map_or_else(untracked, |recorder| recorder.lock().clone()),
            temporary_schema: self.temporary_schema(),
            valid_for: AtomicU64::new(self.objects.generation()),
        }
    }
}
