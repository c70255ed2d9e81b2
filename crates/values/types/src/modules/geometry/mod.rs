//! The geometric types: `point`, `lseg`, `line`, `box`, `path`, `polygon` and `circle`.

mod binary;
mod output;
mod parse;
pub mod real;
mod shapes;
pub mod subscript;

pub use shapes::{Circle, Line, Path, Point, Polygon, Rectangle, Segment};

use super::CustomType;
use crate::binary::Input;

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty.is_geometric() && ty.element().is_none(),
    parse: |text, ty, _| parse::parse(text, ty),
    receive: |input, ty, _| binary::validated(binary::read(input, ty)?),
    // Functions and subscripts can make values that input would refuse or change.
    load: Some(|body, ty| {
        let mut input = Input(body);
        binary::read(&mut input, ty).ok().filter(|_| input.0.is_empty())
    }),
    ordered: false,
};
