//! Describes the casts of a database by names, so that those of two databases can be compared.

use std::collections::BTreeMap;

use catalog::{CastConversion, Catalog, Descriptor, DescriptorId, DescriptorKind};
use types::Oid;

use super::lookup::describe;
use super::namesakes::type_name;
use super::oids::defining_object;

pub(super) struct Cast {
    /// The [`definition_of`] each of its types that is not built in.
    pub user_types: Vec<String>,
    /// Where it applies, and how it converts.
    pub method: String,
    pub function: Option<DescriptorId>,
}

/// The casts by their descriptions.
pub(super) fn casts(catalog: &Catalog, database: Oid) -> BTreeMap<String, Cast> {
    let mut casts = BTreeMap::new();
    for descriptor in catalog.descriptors() {
        let Descriptor::Cast(cast) = descriptor else { continue };
        if cast.database != database {
            continue;
        }
        let routine = match cast.conversion {
            CastConversion::Function(oid) => catalog.get(DescriptorKind::Routine, oid).map(|(_, routine)| routine),
            CastConversion::InOut | CastConversion::Binary => None,
        };
        let conversion = routine.as_ref().map_or_else(|| format!("{:?}", cast.conversion), describe);
        let [from, to] = [cast.from, cast.to].map(|ty| type_name(catalog, database, ty));
        let user_types = [cast.from, cast.to].into_iter().filter_map(|ty| definition_of(catalog, ty)).collect();
        let (method, function) = (format!("{:?} {conversion}", cast.context), routine.as_ref().map(Descriptor::id));
        casts.insert(format!("cast from {from} to {to}"), Cast { user_types, method, function });
    }
    casts
}

/// Describes the type or the relation that defines a type, or that has this OID.
pub(super) fn definition_of(catalog: &Catalog, oid: Oid) -> Option<String> {
    let kinds = [DescriptorKind::Type, DescriptorKind::Relation];
    kinds.into_iter().find_map(|kind| catalog.get(kind, defining_object(oid))).map(|(_, it)| describe(&it))
}
