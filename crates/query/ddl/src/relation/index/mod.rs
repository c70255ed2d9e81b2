//! Index definitions, including those of PRIMARY KEY, UNIQUE and EXCLUDE constraints.

pub mod define;
pub mod method;
pub mod spec;
