//! The values of one column of a block, compressed.

mod builder;
mod codec;
mod encoded;
mod form;
mod splice;

pub(crate) use self::builder::ColumnBuilder;
pub(crate) use self::codec::put_values;
pub(crate) use self::encoded::Encoded;
pub use self::form::Column;
pub(crate) use self::form::{Texts, text_of};
pub(crate) use self::splice::Splice;
