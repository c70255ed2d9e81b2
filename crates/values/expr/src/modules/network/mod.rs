//! Network addresses: inet, cidr, macaddr and macaddr8.

mod inet;
mod mac;

use super::Module;

pub(super) const MODULE: Module = Module {
    types: &[inet::TYPE, mac::TYPE],
    functions: &[
        inet::FUNCTIONS,
        mac::FUNCTIONS,
        crate::native::comparisons!("network_"),
        crate::native::comparisons!("macaddr_"),
        crate::native::comparisons!("macaddr8_"),
    ],
    ..Module::EMPTY
};
