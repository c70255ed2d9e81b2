//! Fields of jsonb documents, read from a column that is still encoded.
//!
//! Decoding a document validates and copies all of it, and `doc -> 'a' ->> 'b'` then copies the object `a` too. A chain of
//! steps with constant keys instead walks the stored bytes, and decodes only the value at its end.

use std::sync::Arc;

use functions::Expr;
use sqlstate::SqlResult;
use types::word::Kind;
use types::{Datum, EvalContext, Jsonb, SqlType, json, stored};

use crate::chunk::Chunk;
use crate::vector::Vector;
use crate::words::Words;

/// A chain of `->`, `->>`, `#>` and `#>>` from a column. It fails for no valid document, so it may be evaluated early.
pub(super) struct JsonField<'b> {
    path: Path<'b>,
    expr: Expr,
}

struct Path<'b> {
    column: usize,
    /// They are encoded.
    documents: &'b Vector,
    keys: Vec<Arc<str>>,
    is_text: bool,
}

impl<'b> JsonField<'b> {
    /// The fields in `expr`, and a copy of it that reads them as further columns after those of the chunk. `None` if it has none.
    pub fn split(expr: &Expr, chunk: &'b Chunk) -> Option<(Vec<JsonField<'b>>, Expr)> {
        if !expr.any(&mut |node| matches!(node, Expr::Column { ty, .. } if ty.base() == SqlType::JSONB)) {
            return None;
        }
        let (mut fields, mut rest) = (Vec::new(), expr.clone());
        JsonField::take_all(&mut rest, chunk, &mut fields);
        (!fields.is_empty()).then_some((fields, rest))
    }

    fn take_all(expr: &mut Expr, chunk: &'b Chunk, fields: &mut Vec<JsonField<'b>>) {
        match Path::of(expr, chunk).filter(|path| !path.keys.is_empty()) {
            Some(path) => {
                let column = Expr::Column { index: chunk.columns.len() + fields.len(), ty: expr.ty() };
                fields.push(JsonField { path, expr: std::mem::replace(expr, column) });
            }
            None => expr.for_each_child_mut(&mut |child| JsonField::take_all(child, chunk, fields)),
        }
    }

    pub fn value(&self, row: usize, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        let mut document = self.path.document(row);
        match stored::json_field(document, &self.path.keys) {
            Ok(found) if self.path.is_text => Ok(json::text_of(found.as_ref())),
            Ok(found) => Ok(found.map_or(Datum::Null, |value| Datum::Jsonb(Arc::new(value)))),
            Err(_) => {
                let mut values = vec![Datum::Null; self.path.column];
                values.push(stored::take(&mut document)?);
                self.expr.eval(&values, ctx)
            }
        }
    }
}

/// The values of `(doc ->> 'key')::bigint`, without their text. `None` unless `field` is such a chain, and is NULL or an
/// integer in each row.
pub(super) fn integers(field: &Expr, chunk: &Chunk) -> Option<Words> {
    let path = Path::of(field, chunk).filter(|path| path.is_text && !path.keys.is_empty())?;
    let mut words = Words::repeat(Kind::Int8, 0, chunk.len);
    for index in 0..chunk.len {
        match &stored::json_field(path.document(index), &path.keys).ok()? {
            None | Some(Jsonb::Null) => words.nulls.get_or_insert_with(|| vec![false; chunk.len])[index] = true,
            Some(Jsonb::Number(number)) => {
                let (integer, _) = number.as_scaled().filter(|(_, scale)| *scale == 0)?;
                words.values[index] = i64::try_from(integer).ok()?;
            }
            Some(_) => return None,
        }
    }
    Some(words)
}

impl<'b> Path<'b> {
    fn document(&self, row: usize) -> &'b [u8] {
        self.documents.encoded().expect("the documents are encoded")(row)
    }

    fn of(expr: &Expr, chunk: &'b Chunk) -> Option<Path<'b>> {
        if let Expr::Column { index, .. } = expr {
            let documents = Some(&chunk.columns[*index]).filter(|documents| documents.encoded().is_some())?;
            return Some(Path { column: *index, documents, keys: Vec::new(), is_text: false });
        }
        let Expr::Call { function, args, .. } = expr else { return None };
        let [document, Expr::Const { value, .. }] = &args[..] else { return None };
        let source = functions::by_id(*function)?.source;
        let steps = match (source, value) {
            ("jsonb_object_field" | "jsonb_object_field_text", key) => std::slice::from_ref(key),
            ("jsonb_extract_path" | "jsonb_extract_path_text", Datum::Array(keys)) => &keys.elements[..],
            _ => return None,
        };
        let mut path = Path::of(document, chunk)?;
        for step in steps {
            let Datum::Text(key) = step else { return None };
            path.keys.push(key.clone());
        }
        path.is_text = source.ends_with("_text");
        Some(path)
    }
}
