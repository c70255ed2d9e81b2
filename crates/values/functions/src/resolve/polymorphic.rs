//! Polymorphic types: whether the arguments of a call agree, and which concrete types they determine.
//!
//! There are two independent families. Arguments of the `anyelement` family must be based on exactly one type. Those of
//! the `anycompatible` family are converted to a common type.

use sqlstate::{SqlError, SqlResult};
use types::casts::CastContext;
use types::{Oid, SqlType};

use super::{Resolver, UNKNOWN};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Family {
    Exact = 0,
    Compatible = 1,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Element,
    NonArray,
    Enum,
    Array,
    Range,
    Multirange,
}

fn classify(oid: Oid) -> Option<(Family, Form)> {
    Some(match SqlType::from(oid) {
        SqlType::ANYELEMENT => (Family::Exact, Form::Element),
        SqlType::ANYNONARRAY => (Family::Exact, Form::NonArray),
        SqlType::ANYENUM => (Family::Exact, Form::Enum),
        SqlType::ANYARRAY => (Family::Exact, Form::Array),
        SqlType::ANYRANGE => (Family::Exact, Form::Range),
        SqlType::ANYMULTIRANGE => (Family::Exact, Form::Multirange),
        SqlType::ANYCOMPATIBLE => (Family::Compatible, Form::Element),
        SqlType::ANYCOMPATIBLENONARRAY => (Family::Compatible, Form::NonArray),
        SqlType::ANYCOMPATIBLEARRAY => (Family::Compatible, Form::Array),
        SqlType::ANYCOMPATIBLERANGE => (Family::Compatible, Form::Range),
        SqlType::ANYCOMPATIBLEMULTIRANGE => (Family::Compatible, Form::Multirange),
        _ => return None,
    })
}

pub fn is_polymorphic(oid: Oid) -> bool {
    classify(oid).is_some()
}

/// The types that the arguments determine for one family.
#[derive(Clone, Copy, Default)]
struct Binding {
    element: Option<Oid>,
    /// Remembered because int2vector is an array of smallint, but not smallint[].
    array: Option<Oid>,
    range: Option<SqlType>,
}

/// Indexed by [`Family`].
#[derive(Clone, Copy, Default)]
pub(super) struct Bindings([Binding; 2]);

/// Sets `slot`; `None` if it already has another value.
fn agree<T: PartialEq + Copy>(slot: &mut Option<T>, value: T) -> Option<()> {
    (*slot.get_or_insert(value) == value).then_some(())
}

impl Resolver<'_> {
    /// The concrete type of `wanted`, which can be polymorphic, in a call with these `actual` and `declared` arguments.
    pub fn instantiate(&self, actual: &[Oid], declared: &[Oid], wanted: Oid) -> SqlResult<Oid> {
        self.concrete_type(&self.bind_polymorphic(actual, declared).unwrap_or_default(), wanted)
    }

    /// `None` if the arguments do not agree.
    pub(super) fn bind_polymorphic(&self, actual: &[Oid], declared: &[Oid]) -> Option<Bindings> {
        let bind = |family| {
            let args = actual.iter().zip(declared).filter_map(|(actual, declared)| {
                classify(*declared).filter(|(own, _)| *own == family).map(|(_, form)| (*actual, form))
            });
            self.bind_family(family, &args.collect::<Vec<_>>())
        };
        Some(Bindings([bind(Family::Exact)?, bind(Family::Compatible)?]))
    }

    fn bind_family(&self, family: Family, args: &[(Oid, Form)]) -> Option<Binding> {
        let mut binding = Binding::default();
        let mut elements = Vec::new();
        for &(actual, form) in args.iter().filter(|(actual, _)| *actual != UNKNOWN) {
            let base = SqlType::from(self.base_type(actual));
            elements.push(match form {
                Form::Element | Form::NonArray | Form::Enum => actual,
                Form::Array => {
                    if family == Family::Exact {
                        agree(&mut binding.array, base.oid)?;
                    }
                    match SqlType::from(actual).element().filter(|element| element.is_domain()) {
                        Some(domain) => domain.oid,
                        // Columns of pg_stats have the pseudo-type itself.
                        None if base == SqlType::ANYARRAY => SqlType::ANYELEMENT.oid,
                        None => base.element()?.oid,
                    }
                }
                Form::Range | Form::Multirange => {
                    let range = if form == Form::Range { base } else { base.member_range()? };
                    agree(&mut binding.range, range)?;
                    self.definitions.range_subtype(range)?.oid
                }
            });
        }
        if !elements.is_empty() {
            binding.element = Some(self.common_element(family, &elements)?);
        }
        let has = |wanted| args.iter().any(|(_, form)| *form == wanted);
        let element = binding.element.map(|oid| SqlType::from(self.base_type(oid)));
        let subtype = binding.range.and_then(|range| self.definitions.range_subtype(range));
        let is_invalid = has(Form::NonArray) && element.and_then(SqlType::element).is_some()
            || has(Form::Enum) && !element.is_some_and(SqlType::is_enum)
            || subtype.is_some_and(|subtype| Some(subtype.oid) != binding.element);
        (!is_invalid).then_some(binding)
    }

    fn common_element(&self, family: Family, elements: &[Oid]) -> Option<Oid> {
        let common = self.select_common_type(elements).ok()?;
        let fits = |element: &Oid| match family {
            Family::Exact => self.base_type(*element) == self.base_type(common),
            Family::Compatible => self.can_coerce(*element, common, CastContext::Implicit),
        };
        elements.iter().all(fits).then_some(common)
    }

    pub(super) fn concrete_type(&self, bindings: &Bindings, declared: Oid) -> SqlResult<Oid> {
        let Some((family, form)) = classify(declared) else { return Ok(declared) };
        let binding = bindings.0[family as usize];
        let element = binding.element.or((family == Family::Compatible).then_some(SqlType::TEXT.oid));
        let undetermined = |name: &str| {
            let message = format!("could not determine polymorphic type {name}because input has type unknown");
            SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
        };
        let element = element.ok_or_else(|| undetermined(""))?;
        let range = || binding.range.ok_or_else(|| undetermined(&(self.definitions.describe_type(declared) + " ")));
        match form {
            Form::Element | Form::NonArray | Form::Enum => Ok(element),
            Form::Array => {
                let of_element = SqlType::from(element).array().map(|array| array.oid);
                // The bound array has lost the domain of its elements.
                let declared = of_element.filter(|array| Some(self.base_type(*array)) == binding.array);
                declared.or(binding.array).or(of_element).ok_or_else(|| {
                    let name = self.definitions.describe_type(element);
                    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("could not find array type for data type {name}"))
                })
            }
            Form::Range => Ok(range()?.oid),
            Form::Multirange => Ok(range()?.multirange().expect("every range type has a multirange type").oid),
        }
    }
}
