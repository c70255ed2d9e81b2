//! The phases of a restore, which run one after another.
//!
//! A storage is loaded layer by layer, the oldest backup first. If it has a [`Delta`], the layers of its sources come before
//! its own, each up to the time of its delta. A storage that is restored as a branch skips those. Instead the loading of its
//! source stops at that time, and the two are linked.
//!
//! Storages that need the same sequence of layers form a *group*, and share their phases.

use std::collections::BTreeMap;
use std::sync::Arc;

use keyspace::TableId;

use crate::archive::{DataFile, Delta, Layer, Manifest};
use crate::delta;
use crate::protocol::Relocation;
use crate::relocation::relocation_of;

pub(super) enum Phase<'a> {
    Load(Loading<'a>),
    /// Links storages to the present rows of their sources. The deltas have the new storage ids.
    Link(Vec<Delta>),
}

/// The files of one layer that hold rows for a group.
pub(super) struct Loading<'a> {
    pub backup: &'a str,
    pub files: Vec<&'a DataFile>,
    /// The versions up to this timestamp were loaded by an earlier phase.
    pub after: Option<u64>,
    pub at: u64,
    /// No earlier phase writes or links the storages.
    pub is_first: bool,
    pub rows: Arc<Rows>,
}

/// The rows that a phase takes from its files.
pub(super) enum Rows {
    /// Sorted by the old storage id.
    Own(Vec<Relocation>),
    /// Sorted by source.
    Inherited(Vec<(Delta, Relocation)>),
}

/// Groups are loaded in this order, so a source is loaded before the branches that link to it.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey {
    /// The number of links between the storages and ones that have none.
    generation: usize,
    /// Set if they have sources to load. Within one database, no two storages have the same source.
    database: Option<u32>,
    /// The time of each source to load, the nearest first.
    times: Vec<u64>,
}

#[derive(Default)]
struct Group {
    own: Vec<Relocation>,
    /// One list for each of [`GroupKey::times`].
    inherited: BTreeMap<usize, Vec<(Delta, Relocation)>>,
    /// The links to its storages, by the time whose rows they inherit.
    links: BTreeMap<u64, Vec<Delta>>,
}

/// The phases that restore the time `at`. `relocations` are sorted by the old storage id.
pub(super) fn phases<'a>(chain: &[(&'a str, &'a Manifest)], relocations: &[Relocation], at: u64) -> Vec<Phase<'a>> {
    let mut phases = Vec::new();
    for (key, group) in groups(chain, relocations) {
        let first = phases.len();
        for (depth, mut inherited) in group.inherited.into_iter().rev() {
            inherited.sort_by_key(|(delta, _)| delta.source);
            add_layers(&mut phases, chain, Rows::Inherited(inherited), key.times[depth], BTreeMap::new());
        }
        add_layers(&mut phases, chain, Rows::Own(group.own), at, group.links);
        if let Some(Phase::Load(loading)) = phases.get_mut(first) {
            loading.is_first = key.generation == 0;
        }
    }
    phases
}

fn groups(chain: &[(&str, &Manifest)], relocations: &[Relocation]) -> BTreeMap<GroupKey, Group> {
    let deltas = delta::by_storage(chain.iter().flat_map(|(_, manifest)| &manifest.deltas));
    let (mut groups, mut keys) = (BTreeMap::<GroupKey, Group>::new(), BTreeMap::<u64, GroupKey>::new());
    for relocation in relocations {
        let mut key = GroupKey::default();
        let mut next: Option<Delta> = deltas.get(&relocation.old_storage).copied().cloned();
        if let Some(delta) = &mut next {
            delta.indexes.retain(|index| relocation.indexes.contains(index));
            if TableId(relocation.new_storage).may_have_base()
                && let Some(source) = relocation_of(relocations, TableId(delta.source))
            {
                // An index that the source has dropped since is loaded instead.
                let (shared, dropped): (Vec<u64>, Vec<u64>) =
                    delta.indexes.iter().partition(|index| source.indexes.contains(index));
                let link = Delta {
                    storage: relocation.new_storage,
                    source: source.new_storage,
                    indexes: shared,
                    ..delta.clone()
                };
                delta.indexes = dropped;
                let of_source = &keys[&delta.source];
                key.generation = of_source.generation + 1;
                groups.entry(of_source.clone()).or_default().links.entry(delta.at).or_default().push(link);
            }
        }
        let mut sources = Vec::new();
        while let Some(delta) = next.filter(|delta| !delta.indexes.is_empty()) {
            next = deltas.get(&delta.source).map(|older| delta.through(older));
            key.database = Some(delta.database);
            key.times.push(delta.at);
            sources.push(delta);
        }
        let group = groups.entry(key.clone()).or_default();
        group.own.push(relocation.clone());
        for (depth, delta) in sources.into_iter().enumerate() {
            group.inherited.entry(depth).or_default().push((delta, relocation.clone()));
        }
        keys.insert(relocation.old_storage, key);
    }
    groups
}

/// Adds the phases that load `rows` as of `at`, and that make each of the `links` when the rows have reached its time.
fn add_layers<'a>(
    phases: &mut Vec<Phase<'a>>,
    chain: &[(&'a str, &'a Manifest)],
    rows: Rows,
    at: u64,
    mut links: BTreeMap<u64, Vec<Delta>>,
) {
    let rows = Arc::new(rows);
    let chain = &chain[..chain.partition_point(|(_, manifest)| manifest.since <= at)];
    for (position, &(backup, manifest)) in chain.iter().enumerate() {
        let load = |layer: Layer, after: Option<u64>, at: u64| {
            let files = manifest.files_of(layer).filter(|file| rows.are_in(file)).collect();
            Phase::Load(Loading { backup, files, after, at, is_first: false, rows: rows.clone() })
        };
        phases.push(load(Layer::Base, None, at));
        // A link at the start of the next backup may need that one's base layer.
        let later = chain.get(position + 1).map(|(_, next)| links.split_off(&next.since)).unwrap_or_default();
        let mut after = None;
        for (time, deltas) in std::mem::replace(&mut links, later) {
            if time > manifest.since {
                phases.push(load(Layer::History, after.replace(time), time));
            }
            phases.push(Phase::Link(deltas));
        }
        phases.push(load(Layer::History, after, at));
    }
}

impl Rows {
    /// The relocations and the deltas that concern a file.
    pub fn of_file(&self, file: &DataFile) -> (Vec<Relocation>, Vec<Delta>) {
        match self {
            Rows::Own(all) => (within(all, file, |it| it.old_storage).to_vec(), Vec::new()),
            Rows::Inherited(all) => {
                let (deltas, mut relocations): (Vec<Delta>, Vec<Relocation>) =
                    within(all, file, |(delta, _)| delta.source).iter().cloned().unzip();
                relocations.sort_by_key(|it| it.old_storage);
                (relocations, deltas)
            }
        }
    }

    fn are_in(&self, file: &DataFile) -> bool {
        match self {
            Rows::Own(all) => !within(all, file, |it| it.old_storage).is_empty(),
            Rows::Inherited(all) => !within(all, file, |(delta, _)| delta.source).is_empty(),
        }
    }
}

/// The items whose storage may have keys in the file. They are sorted by it.
fn within<'i, T>(items: &'i [T], file: &DataFile, storage: impl Fn(&T) -> u64) -> &'i [T] {
    let from = &items[items.partition_point(|item| storage(item) < file.first_storage)..];
    &from[..from.partition_point(|item| storage(item) <= file.last_storage)]
}
