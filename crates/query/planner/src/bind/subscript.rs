//! Subscripts of arrays, jsonb, hstore, `name` and geometric types.

use functions::Expr;
use functions::resolve::Resolver;
use types::SqlType;
use types::casts::CastContext;
use types::io::DIMENSIONS_MAX;
use types::modules::geometry;

use super::{Binder, literal};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Subscript};

impl Binder<'_> {
    pub(super) fn subscript(&mut self, value: &ast::Expr, subscripts: &[Subscript], at: ast::At) -> SqlResult<Expr> {
        let value = self.expr(value)?;
        self.subscript_of(value, subscripts, at)
    }

    pub(super) fn subscript_of(&mut self, value: Expr, subscripts: &[Subscript], at: ast::At) -> SqlResult<Expr> {
        let ty = value.ty();
        let indexes = subscripts.iter().map(|subscript| match subscript {
            Subscript::Index(index) => Some(index),
            Subscript::Slice(..) => None,
        });
        let indexes: Option<Vec<&ast::Expr>> = indexes.collect();
        if ty.element().is_some() && subscripts.len() > DIMENSIONS_MAX {
            let count = subscripts.len();
            let message =
                format!("number of array dimensions ({count}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        match (ty.base(), ty.element().or(geometry::subscript::element_type(ty)), indexes.as_deref()) {
            (SqlType::JSONB, _, Some(indexes)) => {
                let indexes = indexes.iter().map(|index| self.jsonb_index(index)).collect::<SqlResult<_>>()?;
                Ok(Expr::Subscript { array: Box::new(value), indexes, ty })
            }
            (SqlType::JSONB, _, None) => {
                Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, "jsonb subscript does not support slices"))
            }
            (SqlType::HSTORE, _, Some([key])) => {
                let bound = self.expr(key)?;
                let key = self.try_coerce(bound, SqlType::TEXT, CastContext::Assignment, key.at)?.map_err(|_| {
                    self.error_at(key.at, sqlstate::DATATYPE_MISMATCH, "hstore subscript must have type text")
                })?;
                Ok(Expr::Subscript { array: Box::new(value), indexes: vec![key], ty: SqlType::TEXT })
            }
            (SqlType::HSTORE, ..) => {
                Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript"))
            }
            (SqlType::NAME, _, Some([index])) => {
                let index = self.array_index(index)?;
                self.catalog_function("name_subscript", vec![value, index], at)
            }
            (SqlType::NAME, ..) => Err(self.error_at(
                at,
                sqlstate::FEATURE_NOT_SUPPORTED,
                "a name takes exactly one subscript, and no slice",
            )),
            (_, Some(element), Some(indexes)) => {
                let indexes = indexes.iter().map(|index| self.array_index(index)).collect::<SqlResult<_>>()?;
                Ok(Expr::Subscript { array: Box::new(value), indexes, ty: element })
            }
            (_, Some(_), None) if ty.element().is_none() => Err(geometry::subscript::no_slices()),
            // A slice of int2vector or oidvector is an ordinary array.
            (_, Some(element), None) => self.slice(value, subscripts, element.array().unwrap_or(ty)),
            (_, None, _) => {
                let ty = self.type_text(ty);
                let message = format!("cannot subscript type {ty} because it does not support subscripting");
                Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message))
            }
        }
    }

    fn slice(&mut self, array: Expr, subscripts: &[Subscript], ty: SqlType) -> SqlResult<Expr> {
        let mut index = |written: &ast::Expr| self.array_index(written);
        let mut bounds = Vec::with_capacity(subscripts.len());
        for subscript in subscripts {
            bounds.push(match subscript {
                // Beside a slice, `[n]` means `[1:n]`.
                Subscript::Index(upper) => (Some(literal::integer(1)), Some(index(upper)?)),
                Subscript::Slice(lower, upper) => {
                    (lower.as_ref().map(&mut index).transpose()?, upper.as_ref().map(&mut index).transpose()?)
                }
            });
        }
        Ok(Expr::Slice { array: Box::new(array), bounds, ty })
    }

    fn array_index(&mut self, written: &ast::Expr) -> SqlResult<Expr> {
        let index = self.expr(written)?;
        self.try_coerce(index, SqlType::INT4, CastContext::Assignment, written.at)?.map_err(|_| {
            self.error_at(written.at, sqlstate::DATATYPE_MISMATCH, "array subscript must have type integer")
        })
    }

    /// A key or a position: whichever of text and integer the value converts to.
    fn jsonb_index(&mut self, written: &ast::Expr) -> SqlResult<Expr> {
        let index = self.expr(written)?;
        let from = index.ty().oid;
        let fits = |to: &SqlType| Resolver::new(&self.casts()).can_coerce(from, to.oid, CastContext::Implicit);
        let Some(to) = [SqlType::TEXT, SqlType::INT4].into_iter().find(fits) else {
            let message = format!("subscript type {} is not supported", self.type_text(from.into()));
            let hint = "jsonb subscript must be coercible to either integer or text.";
            return Err(self.error_at(written.at, sqlstate::DATATYPE_MISMATCH, message).with_hint(hint));
        };
        self.implicit(index, to, written.at)
    }
}
