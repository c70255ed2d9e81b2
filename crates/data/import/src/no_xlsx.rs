//! The stand-ins for the readers of workbooks and ZIP archives while the feature `xlsx` is off.

use crate::sheet::Sheet;
use crate::{Contents, Error, Options, Source};

/// Returns a source that is no archive as it is.
pub fn unpack(source: Source, member: Option<&str>) -> Result<Source, Error> {
    let is_archive = member.is_some() || matches!(source.contents(), Ok(Contents::Zip));
    if is_archive { Err(Error::MissingFeature("xlsx")) } else { Ok(source) }
}

pub(crate) fn read_sheet(_: &Source, _: &Options) -> Result<Sheet, Error> {
    Err(Error::MissingFeature("xlsx"))
}
