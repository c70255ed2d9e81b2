//! The new OIDs of restored objects.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, CollationDescriptor, Descriptor, DescriptorId, DescriptorKind, FIRST_USER_OID};
use sqlstate::{SqlError, SqlResult};
use types::{Collation, CollationRules, OBJECT_OID_MAX, Oid, UserTypeId, UserTypeKind};

use super::Restored;

/// The OID of a user-defined type is computed from that of its defining object.
pub(super) fn defining_object(oid: Oid) -> Oid {
    UserTypeId::of(oid).map_or(oid, |ty| ty.object)
}

/// The OIDs under which an object and the types that it may define can have comments.
pub(crate) fn commentable(object: Oid) -> impl Iterator<Item = Oid> {
    use UserTypeKind::{Composite, Domain, Enum, Multirange, Range};
    let kinds = [Composite, Enum, Domain, Range, Multirange].into_iter().filter(move |_| object <= OBJECT_OID_MAX);
    let types = kinds.flat_map(move |kind| [false, true].map(|is_array| UserTypeId { kind, object, is_array }.oid()));
    std::iter::once(object).chain(types)
}

/// `objects` maps the OIDs of defining objects. Other OIDs stay as they are.
pub(crate) fn translate(objects: &BTreeMap<u32, u32>, oid: Oid) -> Oid {
    let Some(object) = objects.get(&defining_object(oid).0).copied().map(Oid) else { return oid };
    UserTypeId::of(oid).map_or(object, |ty| UserTypeId { object, ..ty }.oid())
}

/// All OIDs in a descriptor.
pub(super) fn mentions(descriptor: &Descriptor) -> BTreeSet<Oid> {
    let mut oids = BTreeSet::new();
    descriptor.remapped(&mut |oid| {
        oids.insert(oid);
        oid
    });
    oids
}

/// The highest OID in these descriptors that came from the cluster's counter.
pub(crate) fn highest_oid(descriptors: &[Descriptor]) -> u32 {
    let objects = descriptors.iter().flat_map(mentions).map(defining_object);
    objects.filter(|object| *object <= OBJECT_OID_MAX).max().map_or(0, |object| object.0)
}

/// Maps the OIDs of a backup to new ones, or to those of objects that the cluster has.
pub(super) struct Renumbering<'c> {
    pub source: &'c Catalog,
    pub target: &'c Catalog,
    /// Both catalogs are of one cluster, so an OID means the same role in both.
    pub is_same_cluster: bool,
    /// The backup is of another cluster, so any of its OIDs may name an unrelated object here, now or later.
    pub is_foreign: bool,
    /// No value may keep its old OID.
    pub is_strict: bool,
    /// Values of type `oid` are replaced like those of `regclass`.
    pub replaces_plain_oids: bool,
    /// The cluster's roles that take the place of some roles of the backup.
    pub replacements: BTreeMap<u32, u32>,
    /// The names of the roles that [`Renumbering::identify_role`] has not found.
    missing_roles: BTreeSet<&'c str>,
    objects: BTreeMap<u32, u32>,
    /// The entries of `objects` that name objects of the cluster. The new OIDs of a trial run may equal those.
    counterparts: BTreeMap<u32, u32>,
    /// The keys of `objects` that were used as types.
    types: BTreeSet<u32>,
    first_oid: u32,
    restored: Restored,
}

impl<'c> Renumbering<'c> {
    pub fn new(source: &'c Catalog, target: &'c Catalog, first_oid: u32) -> Renumbering<'c> {
        let (objects, counterparts, types, restored) = Default::default();
        Renumbering {
            source,
            target,
            is_same_cluster: false,
            is_foreign: false,
            is_strict: false,
            replaces_plain_oids: false,
            replacements: BTreeMap::new(),
            missing_roles: BTreeSet::new(),
            objects,
            counterparts,
            types,
            first_oid,
            restored,
        }
    }

    /// True unless the OID is built in or already mapped.
    pub fn is_open(&mut self, oid: Oid) -> bool {
        self.types.extend(UserTypeId::of(oid).map(|ty| ty.object.0));
        let object = defining_object(oid).0;
        object >= FIRST_USER_OID && !oid.is_extension_type() && !self.objects.contains_key(&object)
    }

    pub fn contains(&self, oid: Oid) -> bool {
        self.objects.contains_key(&defining_object(oid).0)
    }

    /// Gives an object a new OID, unless it has one.
    pub fn renumber(&mut self, oid: Oid) {
        if self.contains(oid) {
            return;
        }
        let new = self.source.collation(oid).and_then(|collation| self.free_collation_oid(collation));
        let new = new.unwrap_or_else(|| self.allocate());
        self.objects.insert(defining_object(oid).0, new.0);
    }

    fn allocate(&mut self) -> Oid {
        self.restored.oid_count += 1;
        Oid(self.first_oid + self.restored.oid_count - 1)
    }

    /// Completes the new OIDs for the values in rows. Each of the backup's `objects` that has no counterpart here gets an OID
    /// that no object will ever have. Otherwise the rows of a missing role could pass to the role that has its OID.
    pub fn retire_missing(&mut self, named: &mut BTreeMap<u32, u32>, objects: BTreeSet<u32>) {
        if !self.is_foreign {
            return;
        }
        for old in objects.into_iter().filter(|old| *old >= FIRST_USER_OID) {
            named.entry(old).or_insert_with(|| self.allocate().0);
        }
    }

    /// The OID of a collation encodes its order and its letter case.
    fn free_collation_oid(&self, collation: &CollationDescriptor) -> Option<Oid> {
        let is_free =
            |oid: &Oid| self.target.collation(*oid).is_none() && !self.objects.values().any(|it| *it == oid.0);
        match Collation::from_oid(collation.oid).is_ascii() {
            true => Collation::ascii_oids().find(is_free),
            false => CollationRules::of_oid(collation.oid.0)?.oids().find(is_free),
        }
    }

    /// Maps an object to one that the cluster has.
    pub fn identify(&mut self, old: Oid, existing: DescriptorId) {
        let (old, new) = (defining_object(old).0, defining_object(existing.1).0);
        self.objects.insert(old, new);
        self.counterparts.insert(old, new);
        self.depend_on(existing);
    }

    /// True if `new` is an object of the cluster, to which one of the backup was mapped.
    pub fn is_existing(&self, new: Oid) -> bool {
        self.restored.referenced.iter().any(|(_, it)| defining_object(*it) == new)
    }

    pub fn depend_on(&mut self, existing: DescriptorId) {
        self.restored.referenced.insert(existing);
    }

    /// Maps a role to its replacement, to itself if it still exists, or else to the one of the same name. Returns false if `oid`
    /// is not a role. [`Renumbering::require_roles`] reports those that the cluster lacks.
    pub fn identify_role(&mut self, oid: Oid) -> bool {
        let (source, target) = (self.source, self.target);
        let Some(role) = source.role_by_oid(oid) else { return false };
        let replacement = self.replacements.get(&oid.0).copied().map(Oid);
        let itself = target.role_by_oid(oid).filter(|_| self.is_same_cluster);
        match replacement.or_else(|| itself.or_else(|| target.role(&role.name)).map(|it| it.oid)) {
            Some(existing) => self.identify(oid, (DescriptorKind::Role, existing)),
            None => self.missing_roles.extend([role.name.as_str()]),
        }
        true
    }

    pub fn require_roles(&self) -> SqlResult<()> {
        let names: Vec<String> = self.missing_roles.iter().map(|name| format!("\"{name}\"")).collect();
        let message = match &names[..] {
            [] => return Ok(()),
            [name] => format!("role {name} does not exist"),
            _ => format!("roles {} do not exist", names.join(", ")),
        };
        Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
            .with_detail("Each such role owns restored objects, or has privileges on them.")
            .with_hint("Create the roles first, or replace them with the option map_roles (--map-role)."))
    }

    /// The new OIDs for the values in rows. Those do not follow the replacement of a role, which could make two keys equal.
    pub fn objects(&self) -> BTreeMap<u32, u32> {
        let mut objects = self.objects.clone();
        objects.retain(|old, _| !self.replacements.contains_key(old));
        objects
    }

    pub fn counterparts(&self) -> &BTreeMap<u32, u32> {
        &self.counterparts
    }

    pub fn new_oid(&self, old: Oid) -> Oid {
        translate(&self.objects, old)
    }

    pub fn apply(&self, descriptor: &Descriptor) -> Descriptor {
        descriptor.remapped(&mut |oid| self.new_oid(oid))
    }

    /// `members` are the backup's descriptors. Their comments are added.
    pub fn finish(self, members: &[Descriptor]) -> Restored {
        let existing: BTreeSet<Oid> = self.restored.referenced.iter().map(|(_, it)| defining_object(*it)).collect();
        let new = self.objects.iter().filter(|(_, new)| !existing.contains(&Oid(**new)));
        let commented: BTreeSet<Oid> = new.flat_map(|(old, _)| commentable(Oid(*old))).collect();
        let comments = commented.into_iter().filter_map(|oid| self.source.comments_on(oid));
        let comments: Vec<Descriptor> = comments.map(|comment| Descriptor::Comment(comment.clone())).collect();
        let descriptors = members.iter().chain(&comments).map(|descriptor| self.apply(descriptor)).collect();
        let types = self.objects.iter().filter(|(old, new)| self.types.contains(old) && old != new);
        Restored { descriptors, types: types.map(|(old, new)| (*old, *new)).collect(), ..self.restored }
    }
}
