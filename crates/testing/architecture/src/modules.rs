//! The module tree of one crate, and the resolution of paths in it.
//!
//! This is a small part of what the compiler does. It follows `use` declarations, renamed and glob ones too, but does not expand
//! macros, and leaves out what is compiled only for tests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, ImplItem, Item, ItemImpl, Type, UseTree, Visibility};

/// The segments of a path, such as `["crate", "plan", "Node"]`.
pub type Segments = Vec<String>;

/// All modules of a crate. The first is the root.
pub struct Modules(pub Vec<Module>);

#[derive(Default)]
pub struct Module {
    pub file: PathBuf,
    /// The paths that the module's code names. A re-export is not among them.
    pub named: BTreeSet<Segments>,
    /// The type of each inherent `impl` block, and the count of its methods.
    pub impls: Vec<(Segments, usize)>,
    parent: Option<usize>,
    children: BTreeMap<String, usize>,
    defined: BTreeSet<String>,
    imported: Vec<(String, Segments)>,
    globs: Vec<Segments>,
}

#[derive(Clone, Copy)]
enum Target {
    Module(usize),
    /// An item that this module defines.
    ItemOf(usize),
}

/// The lookups in progress. Glob imports may be circular.
type Pending = Vec<(usize, String)>;

impl Modules {
    /// Reads the crate whose root is this file.
    pub fn read(root: &Path) -> Modules {
        let mut modules = Modules(Vec::new());
        modules.add(None, root, root.parent().expect("a file is in a folder"), &parse(root));
        modules
    }

    /// The module that defines the item that `path` names in the module `from`, if this crate defines it.
    pub fn definer(&self, from: usize, path: &[String]) -> Option<usize> {
        self.resolve(from, path, &mut Vec::new()).into_iter().find_map(|target| match target {
            Target::ItemOf(module) => Some(module),
            Target::Module(_) => None,
        })
    }

    /// Adds a module and its descendants, whose files are in `folder`.
    fn add(&mut self, parent: Option<usize>, file: &Path, folder: &Path, items: &[Item]) -> usize {
        let id = self.0.len();
        self.0.push(Module { file: file.to_owned(), parent, ..Module::default() });
        for item in items {
            let (attributes, name) = header(item);
            if attributes.iter().any(is_cfg_test) {
                continue;
            }
            let (Item::Mod(child), Some(name)) = (item, &name) else {
                self.0[id].defined.extend(name);
                self.0[id].impls.extend(inherent_methods(item));
                self.0[id].visit_item(item);
                continue;
            };
            let folder = folder.join(name);
            let child = match &child.content {
                Some((_, items)) => self.add(Some(id), file, &folder, items),
                None => {
                    let file = Some(folder.with_extension("rs")).filter(|file| file.exists());
                    let file = file.unwrap_or_else(|| folder.join("mod.rs"));
                    self.add(Some(id), &file, &folder, &parse(&file))
                }
            };
            self.0[id].children.insert(name.clone(), child);
        }
        id
    }

    /// What a path can mean. A module and a function may have the same name.
    fn resolve(&self, from: usize, path: &[String], pending: &mut Pending) -> Vec<Target> {
        let mut targets = vec![Target::Module(from)];
        for segment in path {
            let module = targets.iter().find_map(|target| match target {
                Target::Module(module) => Some(*module),
                Target::ItemOf(_) => None,
            });
            // What follows an item is a variant or an associated item.
            let Some(module) = module else { break };
            targets = self.lookup(module, segment, pending);
        }
        targets
    }

    fn lookup(&self, id: usize, name: &str, pending: &mut Pending) -> Vec<Target> {
        let module = &self.0[id];
        match name {
            "crate" => return vec![Target::Module(0)],
            "self" => return vec![Target::Module(id)],
            "super" => return module.parent.map(Target::Module).into_iter().collect(),
            _ => {}
        }
        let mut targets: Vec<Target> = module.children.get(name).copied().map(Target::Module).into_iter().collect();
        targets.extend(module.defined.contains(name).then_some(Target::ItemOf(id)));
        if pending.iter().any(|(other, looked_up)| *other == id && looked_up == name) {
            return targets;
        }
        pending.push((id, name.to_owned()));
        let imports: Vec<_> = module.imported.iter().filter(|(alias, _)| alias == name).collect();
        imports.iter().for_each(|(_, path)| targets.extend(self.resolve(id, path, pending)));
        if targets.is_empty() && imports.is_empty() {
            for glob in &module.globs {
                if let Some(Target::Module(source)) = self.resolve(id, glob, pending).first() {
                    targets.extend(self.lookup(*source, name, pending));
                }
            }
        }
        pending.pop();
        targets
    }
}

impl Module {
    fn import(&mut self, mut path: Segments, tree: &UseTree, is_reexport: bool) {
        let (name, alias) = match tree {
            UseTree::Path(rest) => {
                path.push(rest.ident.to_string());
                return self.import(path, &rest.tree, is_reexport);
            }
            UseTree::Group(group) => return group.items.iter().for_each(|t| self.import(path.clone(), t, is_reexport)),
            UseTree::Glob(_) => return self.globs.push(path),
            UseTree::Name(leaf) => (&leaf.ident, None),
            UseTree::Rename(leaf) => (&leaf.ident, Some(leaf.rename.to_string())),
        };
        if name != "self" {
            path.push(name.to_string());
        }
        if !is_reexport {
            self.named.insert(path.clone());
        }
        self.imported.extend(alias.or_else(|| path.last().cloned()).map(|alias| (alias, path)));
    }

    /// Takes each run of identifiers joined by `::` for a path, unless it follows a dot.
    fn scan(&mut self, tokens: TokenStream) {
        let (mut path, mut punctuation, mut is_member) = (Segments::new(), String::new(), false);
        for token in tokens {
            match token {
                TokenTree::Punct(punct) => {
                    punctuation.push(punct.as_char());
                    continue;
                }
                TokenTree::Ident(ident) if punctuation == "::" => path.push(ident.to_string()),
                TokenTree::Ident(ident) => {
                    let finished = std::mem::replace(&mut path, vec![ident.to_string()]);
                    self.named.extend((!is_member).then_some(finished));
                    is_member = matches!(punctuation.as_str(), "." | "?.");
                }
                TokenTree::Group(group) => self.scan(group.stream()),
                TokenTree::Literal(_) => {}
            }
            punctuation.clear();
        }
        self.named.extend((!is_member).then_some(path));
    }
}

impl Visit<'_> for Module {
    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.import(Segments::new(), &item.tree, !matches!(item.vis, Visibility::Inherited));
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.named.insert(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.visit_path(&call.path);
        self.scan(call.tokens.clone());
    }

    fn visit_attribute(&mut self, _: &Attribute) {}
}

/// The attributes of an item, and the name that it defines.
fn header(item: &Item) -> (&[Attribute], Option<String>) {
    let (attributes, name) = match item {
        Item::Const(item) => (&item.attrs, Some(&item.ident)),
        Item::Enum(item) => (&item.attrs, Some(&item.ident)),
        Item::Fn(item) => (&item.attrs, Some(&item.sig.ident)),
        Item::Impl(item) => (&item.attrs, None),
        Item::Macro(item) => (&item.attrs, item.ident.as_ref()),
        Item::Mod(item) => (&item.attrs, Some(&item.ident)),
        Item::Static(item) => (&item.attrs, Some(&item.ident)),
        Item::Struct(item) => (&item.attrs, Some(&item.ident)),
        Item::Trait(item) => (&item.attrs, Some(&item.ident)),
        Item::Type(item) => (&item.attrs, Some(&item.ident)),
        Item::Union(item) => (&item.attrs, Some(&item.ident)),
        Item::Use(item) => (&item.attrs, None),
        _ => return (&[], None),
    };
    (attributes, name.map(|name| name.to_string().trim_start_matches("r#").to_owned()))
}

/// The type and the count of its functions, if `item` is an inherent `impl` block.
fn inherent_methods(item: &Item) -> Option<(Segments, usize)> {
    let Item::Impl(block @ ItemImpl { trait_: None, .. }) = item else { return None };
    let Type::Path(ty) = &*block.self_ty else { return None };
    let is_method = |item: &&ImplItem| matches!(item, ImplItem::Fn(method) if !method.attrs.iter().any(is_cfg_test));
    let path = ty.path.segments.iter().map(|segment| segment.ident.to_string()).collect();
    Some((path, block.items.iter().filter(is_method).count()))
}

fn is_cfg_test(attribute: &Attribute) -> bool {
    attribute.meta.require_list().is_ok_and(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
}

fn parse(file: &Path) -> Vec<Item> {
    let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    syn::parse_file(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display())).items
}
