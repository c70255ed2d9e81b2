//! Whether a value is of the type that a plan expects.
//!
//! The binder remembers the columns of an anonymous record, but SQL does not make it keep them. A function, or the second term of
//! a recursive query, may put any row in its place. A field is therefore checked when it is taken from a row that was made
//! with another type than the expected one.

use sqlstate::{SqlError, SqlResult};

use crate::io::is_text_like;
use crate::modules::custom_type;
use crate::{Datum, EvalContext, RecordValue, SqlType, TypeCategory};

impl Datum {
    /// Whether values of `ty` have this variant. One element stands for a whole array, and the fields of a row are not
    /// examined. Any value suits a pseudo-type.
    #[inline]
    pub fn has_variant_of(&self, ty: SqlType) -> bool {
        match self {
            Datum::Null => true,
            Datum::Array(array) if let Some(element) = ty.element() => {
                array.elements.iter().find(|it| !it.is_null()).is_none_or(|it| it.has_variant_of(element))
            }
            _ => self.natural_type().oid == ty.oid || self.shares_variant_with(ty.base()),
        }
    }

    /// [`Datum::has_variant_of`] for a type other than the value's natural one.
    fn shares_variant_with(&self, ty: SqlType) -> bool {
        match ty {
            SqlType::TEXT
            | SqlType::VARCHAR
            | SqlType::BPCHAR
            | SqlType::NAME
            | SqlType::CHAR
            | SqlType::CITEXT
            | SqlType::JSON
            | SqlType::ACLITEM
            | SqlType::XML => matches!(self, Datum::Text(_)),
            SqlType::XID8 | SqlType::TID => matches!(self, Datum::Int8(_)),
            SqlType::XID | SqlType::CID => matches!(self, Datum::Oid(_)),
            SqlType::BOOL
            | SqlType::INT2
            | SqlType::INT4
            | SqlType::INT8
            | SqlType::FLOAT4
            | SqlType::FLOAT8
            | SqlType::NUMERIC
            | SqlType::BYTEA
            | SqlType::DATE
            | SqlType::TIME
            | SqlType::TIMETZ
            | SqlType::TIMESTAMP
            | SqlType::TIMESTAMPTZ
            | SqlType::INTERVAL
            | SqlType::UUID
            | SqlType::OID
            | SqlType::JSONB => false,
            _ if is_text_like(ty) => matches!(self, Datum::Text(_)),
            _ if ty.is_reg() => matches!(self, Datum::Oid(_)),
            _ if ty.is_row() => matches!(self, Datum::Record(_)),
            _ if ty.is_enum() => matches!(self, Datum::Enum(_)),
            _ if ty.element().is_some() => false,
            _ => custom_type(ty).is_none_or(|module| matches!(self, Datum::Custom(it) if (module.is)(it.ty().base()))),
        }
    }
}

/// Whether any value with the type's variant is valid in it. Most texts are no `json` and no `varchar(3)`, and most rows are not of
/// a given composite type. An array carries the type by which its elements compare.
fn variant_suffices(ty: SqlType) -> bool {
    let is_plain_text = matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR | SqlType::BPCHAR | SqlType::CITEXT);
    is_plain_text && ty.typmod < 0
        || ty.is_reg()
        || matches!(ty.element().unwrap_or(ty).category(), TypeCategory::Pseudo | TypeCategory::Unknown)
}

impl EvalContext<'_> {
    /// Whether the field at `index` can pass for a value of type `ty`.
    pub(crate) fn has_field_of(&self, row: &RecordValue, index: usize, ty: SqlType) -> bool {
        let Some(field) = row.get(index).filter(|field| !field.is_null()) else { return true };
        // The base type of a dropped domain is unknown.
        let base_of = |ty: SqlType| match ty.element().unwrap_or(ty).is_domain() {
            true => self.erase_domain(ty),
            false => Some(ty),
        };
        let Some(ty) = base_of(ty) else { return field.has_variant_of(ty) };
        let made_as = || row.row_type.declared_field(index).and_then(base_of);
        field.has_variant_of(ty)
            && (field.natural_type().oid == ty.oid
                || variant_suffices(ty)
                || made_as().is_none_or(|made_as| made_as.oid == ty.oid))
    }

    /// 42804 unless the field at `index` has the type `ty`. `row_ty` is the type that the plan expects of the whole row.
    #[inline]
    pub fn check_field(&self, row: &RecordValue, row_ty: SqlType, index: usize, ty: SqlType) -> SqlResult<()> {
        if row.row_type.ty == row_ty || self.has_field_of(row, index, ty) {
            return Ok(());
        }
        Err(self.wrong_field_type(row, index, ty))
    }

    /// Applies [`EvalContext::check_field`] to all fields, before they are used in a new row of type `ty`.
    pub fn check_fields(&self, row: &RecordValue, ty: SqlType) -> SqlResult<()> {
        if row.row_type.ty == ty {
            return Ok(());
        }
        let columns = self.definitions_for(ty).columns(ty).unwrap_or_default();
        columns.iter().enumerate().try_for_each(|(index, column)| self.check_field(row, ty, index, column.1))
    }

    #[cold]
    fn wrong_field_type(&self, row: &RecordValue, index: usize, expected: SqlType) -> SqlError {
        let found = row.row_type.declared_field(index).unwrap_or_else(|| row[index].natural_type());
        let (found, expected) = (self.describe_type(found), self.describe_type(expected));
        SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("attribute {} has wrong type", index + 1))
            .with_detail(format!("Table has type {found}, but query expects {expected}."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_only_the_variants_of_types_that_are_represented_like_its_own() {
        let groups: [&[(SqlType, &str)]; 7] = [
            &[(SqlType::INT4, "1")],
            &[(SqlType::INT8, "1"), (SqlType::XID8, "1"), (SqlType::TID, "(0,1)")],
            &[(SqlType::OID, "1"), (SqlType::XID, "1")],
            &[(SqlType::TEXT, "x"), (SqlType::NAME, "x"), (SqlType::JSON, "1")],
            &[(SqlType::INET, "::1"), (SqlType::CIDR, "::1")],
            &[(SqlType::MONEY, "1")],
            &[(SqlType::INT4.array().unwrap(), "{NULL,1}")],
        ];
        for (own, group) in groups.iter().enumerate() {
            for &(ty, text) in *group {
                let value = Datum::parse(text, ty, &EvalContext::detached()).unwrap();
                for (other, types) in groups.iter().enumerate() {
                    for &(wanted, _) in *types {
                        assert_eq!(value.has_variant_of(wanted), own == other, "{ty} as {wanted}");
                    }
                }
                assert!(!value.has_variant_of(SqlType::TEXT.array().unwrap()), "{ty}");
            }
        }
    }
}
