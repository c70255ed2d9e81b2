//! The limit on the nesting of documents. Parsing, comparing, printing and dropping a document are recursive, so the
//! parser and every function that can make a document deeper enforce it.

use sqlstate::{SqlError, SqlResult};

use super::Jsonb;

/// The number of arrays and objects that may enclose a value.
pub(super) const DEPTH_MAX: usize = 1500;

#[cold]
pub(super) fn too_deep() -> SqlError {
    SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_detail(format!("A JSON document may be nested {DEPTH_MAX} levels deep."))
}

impl Jsonb {
    /// The document, or 54001 if it is nested too deeply once `enclosing` further containers are around it.
    pub fn within_depth_limit(self, enclosing: usize) -> SqlResult<Jsonb> {
        if self.fits_at_depth(enclosing) { Ok(self) } else { Err(too_deep()) }
    }

    /// Whether the document is within the limit once `enclosing` further containers are around it.
    pub fn fits_at_depth(&self, enclosing: usize) -> bool {
        interrupt::advance(1);
        // The recorded depth is too high if the deepest member was removed.
        match self {
            _ if enclosing + self.extent().depth <= DEPTH_MAX => true,
            _ if enclosing > DEPTH_MAX => false,
            Jsonb::Array(elements) => elements.iter().all(|element| element.fits_at_depth(enclosing + 1)),
            Jsonb::Object(pairs) => pairs.iter().all(|(_, member)| member.fits_at_depth(enclosing + 1)),
            Jsonb::Null | Jsonb::String(_) | Jsonb::Number(_) | Jsonb::Bool(_) => true,
        }
    }
}
