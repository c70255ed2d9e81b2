//! The size of types, by the count of their methods.

use std::collections::BTreeMap;
use std::path::Path;

use crate::modules::Modules;

/// The name of each type of the crate with this root, and the count of the functions in all its inherent `impl` blocks. Those of
/// traits and tests do not count. Two types with the same name have an entry each.
pub fn method_counts(root: &Path) -> Vec<(String, usize)> {
    let (modules, mut counts) = (Modules::read(root), BTreeMap::new());
    for (id, module) in modules.0.iter().enumerate() {
        for (path, methods) in &module.impls {
            let name = path.last().expect("a path has a segment");
            *counts.entry((name.clone(), modules.definer(id, path))).or_default() += methods;
        }
    }
    counts.into_iter().map(|((name, _), methods)| (name, methods)).collect()
}
