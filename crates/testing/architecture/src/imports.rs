//! The imports between the files of one crate.
//!
//! A file imports another if its code names an item that the other defines, directly or through re-exports. A `mod` line, a
//! re-export and a method call are not imports, and tests do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use petgraph::algo::kosaraju_scc;
use petgraph::graph::DiGraph;

use crate::modules::Modules;

/// For each importer and each file that it imports from, the names. Paths are relative to the folder of the crate's root.
#[derive(Default)]
pub struct Imports(BTreeMap<(PathBuf, PathBuf), BTreeSet<String>>);

/// Files that all import each other, directly or not: a strongly connected component. It prints with its imports.
pub struct Cycle {
    pub files: BTreeSet<PathBuf>,
    imports: Imports,
}

impl Imports {
    /// Reads the crate whose root is this file.
    pub fn read(root: &Path) -> Imports {
        let modules = Modules::read(root);
        let folder = root.parent().expect("a file is in a folder");
        let file = |id: usize| modules.0[id].file.strip_prefix(folder).expect("modules are below the root").to_owned();
        let mut imports = Imports::default();
        for (id, module) in modules.0.iter().enumerate() {
            for path in &module.named {
                if let Some(definer) = modules.definer(id, path) {
                    imports.add(file(id), file(definer), path.last().cloned());
                }
            }
        }
        imports
    }

    /// The imports between the folders directly below `source`, the folder of the crate's root. `a.rs` belongs to the folder `a`.
    pub fn between_folders(&self, source: &Path) -> Imports {
        let folder = |file: &Path| Some(Path::new(file.iter().next()?).with_extension(""));
        let folder = |file: &Path| folder(file).filter(|folder| source.join(folder).is_dir());
        let mut imports = Imports::default();
        for ((from, to), names) in &self.0 {
            if let (Some(from), Some(to)) = (folder(from), folder(to)) {
                imports.add(from, to, names.iter().cloned());
            }
        }
        imports
    }

    pub fn cycles(&self) -> Vec<Cycle> {
        let mut graph = DiGraph::<&PathBuf, ()>::new();
        let mut nodes = BTreeMap::new();
        for (from, to) in self.0.keys() {
            let [from, to] = [from, to].map(|file| *nodes.entry(file).or_insert_with(|| graph.add_node(file)));
            graph.add_edge(from, to, ());
        }
        let components = kosaraju_scc(&graph).into_iter().filter(|component| component.len() > 1);
        components.map(|component| self.among(component.iter().map(|node| graph[*node].clone()).collect())).collect()
    }

    fn among(&self, files: BTreeSet<PathBuf>) -> Cycle {
        let mut imports = self.0.clone();
        imports.retain(|(from, to), _| files.contains(from) && files.contains(to));
        Cycle { files, imports: Imports(imports) }
    }

    fn add(&mut self, from: PathBuf, to: PathBuf, names: impl IntoIterator<Item = String>) {
        if from != to {
            self.0.entry((from, to)).or_default().extend(names);
        }
    }
}

impl fmt::Display for Cycle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "a cycle of {}:", self.files.len())?;
        for ((from, to), names) in &self.imports.0 {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            writeln!(f, "  {} -> {}: {}", from.display(), to.display(), names.join(", "))?;
        }
        Ok(())
    }
}
