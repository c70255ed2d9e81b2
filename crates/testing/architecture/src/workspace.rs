//! The crates of the workspace, as their manifests describe them.

use std::path::{Path, PathBuf};

use toml::Table;

/// A crate in `crates/<layer>/<name>`.
pub struct Member {
    pub name: String,
    pub layer: String,
    pub folder: PathBuf,
    pub manifest: Table,
}

impl Member {
    /// The names in `[dependencies]`, optional ones included.
    pub fn dependencies(&self) -> Vec<&str> {
        let table = self.manifest.get("dependencies").and_then(|table| table.as_table());
        table.into_iter().flat_map(Table::keys).map(String::as_str).collect()
    }

    /// The root files of its library and its main binary, as far as it has them.
    pub fn roots(&self) -> impl Iterator<Item = PathBuf> {
        ["src/lib.rs", "src/main.rs"].map(|name| self.folder.join(name)).into_iter().filter(|root| root.exists())
    }

    /// Whether the dependency is compiled only with a feature.
    pub fn is_optional(&self, dependency: &str) -> bool {
        self.manifest["dependencies"][dependency].get("optional").and_then(|value| value.as_bool()) == Some(true)
    }
}

/// The nearest folder, from the current one upwards, that has a `Cargo.lock`.
pub fn workspace_root() -> PathBuf {
    let here = std::env::current_dir().expect("the current folder exists");
    here.ancestors().find(|folder| folder.join("Cargo.lock").exists()).expect("this runs in the workspace").to_owned()
}

/// The crates below `crates/`, in the order in which the workspace lists them.
pub fn members() -> Vec<Member> {
    let root = workspace_root();
    let manifest = read_manifest(&root);
    let paths = manifest["workspace"]["members"].as_array().expect("the workspace lists its members");
    let member = |path: &str| {
        let (layer, name) = path.strip_prefix("crates/")?.split_once('/').expect("a crate is in a layer's folder");
        let folder = root.join(path);
        Some(Member { name: name.to_owned(), layer: layer.to_owned(), manifest: read_manifest(&folder), folder })
    };
    paths.iter().filter_map(|path| member(path.as_str()?)).collect()
}

/// The Rust files below a folder, sorted by path, with their texts. A missing folder has none.
pub fn rust_files(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for path in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path).expect("sources are text");
            files.push((path, text));
        }
    }
    files.sort();
    files
}

fn read_manifest(folder: &Path) -> Table {
    let text = std::fs::read_to_string(folder.join("Cargo.toml")).expect("each member has a manifest");
    text.parse().expect("cargo has parsed the manifest before")
}
