//! Converts the definitions that older releases stored, with one module for each step. [`catalog::upgrade`] has the overview.

mod differences;
mod version_2;
mod version_7;

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::upgrade::{Converter, queries};
use catalog::{Catalog, Descriptor, DescriptorId};

use self::version_7::Version7;
use super::TextConverter;
use crate::plan::deeper;

impl Converter for TextConverter {
    fn convert(&self, catalog: &mut Catalog, mut outdated: BTreeSet<DescriptorId>) {
        // All sessions share the result, so the cancellation of one statement must not decide it.
        interrupt::uninterrupted(|| {
            let version_7 = Version7::new(catalog);
            while let Some(id) = outdated.pop_first() {
                convert(catalog, id, &mut outdated, &version_7);
            }
        });
    }
}

/// Converts a descriptor after those of the `pending` ones that its queries expand.
fn convert(catalog: &mut Catalog, id: DescriptorId, pending: &mut BTreeSet<DescriptorId>, version_7: &Version7) {
    let (committed, mut descriptor) = catalog.get(id.0, id.1).expect("an outdated descriptor is in the catalog");
    for used in queries(&descriptor).into_iter().flat_map(|(_, query)| &query.depends_on) {
        if pending.remove(&used.descriptor()) {
            deeper(|| convert(catalog, used.descriptor(), pending, version_7));
        }
    }
    match &mut descriptor {
        Descriptor::Relation(table) => {
            version_2::convert(catalog, Arc::make_mut(table));
            version_7.convert_relation(catalog, Arc::make_mut(table));
        }
        Descriptor::Routine(routine) => version_7.convert_routine(catalog, Arc::make_mut(routine)),
        _ => unreachable!("only relations and routines have outdated forms"),
    }
    catalog.put(committed, descriptor);
}
