//! The OIDs of user-defined types.
//!
//! The OID of a user-defined type is computed from the OID of the catalog object that defines it. Its last decimal digit
//! gives the kind of the type and says whether it is the array type. The category, the element type and the key
//! encoding therefore follow from the OID alone, and a table's row type needs no descriptor.

use super::{SqlType, TypeCategory};
use crate::Oid;

const FIRST: u32 = 1_000_000_000;
const OIDS_PER_OBJECT: u32 = 10;

/// The highest OID that the catalog may give to an object that defines a type.
pub const OBJECT_OID_MAX: Oid = Oid((u32::MAX - FIRST) / OIDS_PER_OBJECT - 1);

/// The discriminants are part of stored OIDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum UserTypeKind {
    /// A stand-alone composite type, or the row type of a relation.
    Composite = 0,
    Enum = 1,
    Domain = 2,
    Range = 3,
    /// Defined by the same object as its range type.
    Multirange = 4,
}

/// The parts of the OID of a user-defined type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserTypeId {
    pub kind: UserTypeKind,
    /// The catalog object that defines the type.
    pub object: Oid,
    pub is_array: bool,
}

/// The type that `object` defines. [`SqlType::array`] gives its array type.
pub fn user_type(kind: UserTypeKind, object: Oid) -> SqlType {
    UserTypeId { kind, object, is_array: false }.oid().into()
}

impl UserTypeId {
    /// `None` for the OID of a built-in type.
    #[inline]
    pub fn of(oid: Oid) -> Option<UserTypeId> {
        use UserTypeKind::*;
        let offset = oid.0.checked_sub(FIRST)?;
        let (object, digit) = (Oid(offset / OIDS_PER_OBJECT), offset % OIDS_PER_OBJECT);
        let kind = [Composite, Enum, Domain, Range, Multirange][digit as usize / 2];
        (object <= OBJECT_OID_MAX).then_some(UserTypeId { kind, object, is_array: digit % 2 == 1 })
    }

    pub fn oid(self) -> Oid {
        assert!(self.object <= OBJECT_OID_MAX, "object {} cannot define a type", self.object);
        Oid(FIRST + self.object.0 * OIDS_PER_OBJECT + self.kind as u32 * 2 + u32::from(self.is_array))
    }

    pub(super) fn category(self) -> TypeCategory {
        match self.kind {
            _ if self.is_array => TypeCategory::Array,
            UserTypeKind::Composite => TypeCategory::Composite,
            UserTypeKind::Enum => TypeCategory::Enum,
            UserTypeKind::Range | UserTypeKind::Multirange => TypeCategory::Range,
            // A domain has the category of its base type, which only the catalog knows.
            UserTypeKind::Domain => TypeCategory::User,
        }
    }
}

impl SqlType {
    /// `None` for a built-in type.
    #[inline]
    pub fn user_id(self) -> Option<UserTypeId> {
        UserTypeId::of(self.oid)
    }

    /// The kind of a user-defined type that is not an array.
    #[inline]
    pub fn user_kind(self) -> Option<UserTypeKind> {
        self.user_id().filter(|id| !id.is_array).map(|id| id.kind)
    }

    #[inline]
    pub fn is_enum(self) -> bool {
        self.user_kind() == Some(UserTypeKind::Enum)
    }

    #[inline]
    pub fn is_domain(self) -> bool {
        self.user_kind() == Some(UserTypeKind::Domain)
    }

    /// A named composite type or a relation's row type. `record` is not one.
    #[inline]
    pub fn is_composite(self) -> bool {
        self.user_kind() == Some(UserTypeKind::Composite)
    }

    /// A composite type or `record`: the values are [`Datum::Record`](crate::Datum::Record).
    #[inline]
    pub fn is_row(self) -> bool {
        self.oid == SqlType::RECORD.oid || self.is_composite()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oid_determines_kind_element_and_array() {
        for object in [Oid(16_384), OBJECT_OID_MAX] {
            let ty = user_type(UserTypeKind::Multirange, object);
            let array = ty.array().unwrap();
            assert_eq!(array.user_id(), Some(UserTypeId { kind: UserTypeKind::Multirange, object, is_array: true }));
            assert_eq!((array.element(), array.array(), ty.element()), (Some(ty), None, None));
            assert_eq!((ty.category(), array.category()), (TypeCategory::Range, TypeCategory::Array));
        }
        assert_eq!(SqlType::INT4.user_id(), None);
        assert_eq!(UserTypeId::of(Oid(u32::MAX)), None);
    }
}
