//! The stored format of an archive. Field numbers and file names are part of it: add new ones, and never change one.
//!
//! ```text
//! cairn-backup                 the header
//! claims/                      written by earlier releases, and ignored
//! 20261121-040000.250000007/   one backup
//!     manifest                 written last
//!     progress                 exists in its place until then
//!     *.data                   blocks, whose sizes and checksums are in the manifest
//!
//! metadata file = "CAIRNBAK" version payload sha256
//! ```
//!
//! In an encrypted archive the blocks are sealed, and so is every payload but the header's.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

pub(super) const HEADER: &str = "cairn-backup";
pub(super) const MANIFEST: &str = "manifest";
pub(super) const PROGRESS: &str = "progress";

const MAGIC: &[u8] = b"CAIRNBAK";

/// Raised when a reader of the previous version would misunderstand an archive. Earlier versions stay readable, and a file has
/// the lowest one that describes it. Version 2 adds [`Manifest::deltas`] and [`Manifest::excluded`].
pub(super) const VERSION: u32 = 2;
pub(super) const FIRST_VERSION: u32 = 1;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Header {
    #[prost(message, optional, tag = "1")]
    pub encryption: Option<Encryption>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Encryption {
    #[prost(bytes = "bytes", tag = "1")]
    pub salt: Bytes,
    #[prost(uint32, tag = "2")]
    pub iterations: u32,
    /// An empty text, sealed. It tells a wrong passphrase from a damaged file.
    #[prost(bytes = "bytes", tag = "3")]
    pub check: Bytes,
}

/// One backup. It can restore every timestamp from `since` to `at`.
#[derive(Clone, PartialEq, Message)]
pub struct Manifest {
    #[prost(fixed64, tag = "1")]
    pub since: u64,
    #[prost(fixed64, tag = "2")]
    pub at: u64,
    /// For an increment, the backup whose `at` is `since`.
    #[prost(string, optional, tag = "3")]
    pub parent: Option<String>,
    #[prost(fixed64, tag = "4")]
    pub cluster: u64,
    /// It determines the encodings of descriptors, keys and rows that the backup may hold.
    #[prost(uint32, tag = "5")]
    pub cluster_version: u32,
    #[prost(uint64, tag = "6")]
    pub job: u64,
    #[prost(message, repeated, tag = "7")]
    pub files: Vec<DataFile>,
    /// Set if the cluster has got the archive in an earlier release, only by being restored from its former owner.
    #[prost(message, optional, tag = "8")]
    pub inherited: Option<Origin>,
    /// The cluster has taken the archive over on request, and has owned it since.
    #[prost(bool, tag = "9")]
    pub is_confirmed: bool,
    /// A cluster that has lost its last writes uses the ids of their jobs again, and this tells such jobs apart. It is zero in
    /// the backups of earlier releases.
    #[prost(uint64, tag = "10")]
    pub job_created_ms: u64,
    /// For the storages of branches that are new in this backup's chain. Sorted by storage.
    #[prost(message, repeated, tag = "11")]
    pub deltas: Vec<Delta>,
    /// The OIDs of the databases whose rows are left out.
    #[prost(uint32, repeated, tag = "12")]
    pub excluded: Vec<u32>,
}

/// Says that the layers have only the difference between a storage and another one of the chain. Its rows at any time are
/// those of `source` at `at`, overwritten by the rows and the deletions of its own layers.
#[derive(Clone, PartialEq, Message)]
pub struct Delta {
    #[prost(uint64, tag = "1")]
    pub storage: u64,
    /// It is lower than `storage`, and may have a delta itself.
    #[prost(uint64, tag = "2")]
    pub source: u64,
    /// At least [`Manifest::since`]. If it is later, the base layer has nothing of these indexes.
    #[prost(fixed64, tag = "3")]
    pub at: u64,
    /// The other indexes of the storage are complete in its own layers.
    #[prost(uint64, repeated, tag = "4")]
    pub indexes: Vec<u64>,
    /// The storage's OID for each type in the rows of the source, by defining object.
    #[prost(btree_map = "uint32, uint32", tag = "5")]
    pub types: BTreeMap<u32, u32>,
    /// The OIDs of the branch and of its parent.
    #[prost(uint32, tag = "6")]
    pub database: u32,
    #[prost(uint32, tag = "7")]
    pub parent: u32,
}

/// The cluster whose backup this cluster was restored from, as a whole.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Origin {
    #[prost(fixed64, tag = "1")]
    pub cluster: u64,
    /// The timestamp at which the restore ended.
    #[prost(fixed64, tag = "2")]
    pub restored_at: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct DataFile {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(enumeration = "Layer", tag = "2")]
    pub layer: i32,
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub sha256: Bytes,
    /// The storage ids of the first and the last key.
    #[prost(uint64, tag = "5")]
    pub first_storage: u64,
    #[prost(uint64, tag = "6")]
    pub last_storage: u64,
}

/// A base layer has the rows that are visible at `since`, and a history layer all versions in `(since, at]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Layer {
    /// The descriptors, the settings, the statistics and the links of branches.
    CatalogBase = 0,
    CatalogHistory = 1,
    /// In an increment it has only the indexes that the catalog gained after `since`. Their rows may be older than
    /// that, because they are written ahead of the commit that publishes them.
    Base = 2,
    History = 3,
}

impl Manifest {
    pub(super) fn format_version(&self) -> u32 {
        if self.deltas.is_empty() && self.excluded.is_empty() { FIRST_VERSION } else { VERSION }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    pub(crate) fn files_of(&self, layer: Layer) -> impl Iterator<Item = &DataFile> {
        self.files.iter().filter(move |file| file.layer() == layer)
    }

    /// The cluster's id, as its nodes record it in their data directories.
    pub(crate) fn cluster_name(&self) -> String {
        format!("{:016x}", self.cluster)
    }

    pub(crate) fn kind(&self) -> &'static str {
        if self.parent.is_some() { "incremental" } else { "full" }
    }
}

pub(super) fn checksum(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, bytes).as_ref())
}

pub(super) fn frame(version: u32, payload: &[u8]) -> Bytes {
    let mut file = [MAGIC, &version.to_be_bytes(), payload].concat();
    file.extend_from_slice(&checksum(&file));
    file.into()
}

/// The version and the payload of a metadata file; `None` if it is damaged.
pub(super) fn unframe(file: &[u8]) -> Option<(u32, &[u8])> {
    let (body, stored) = file.split_last_chunk::<SHA256_OUTPUT_LEN>()?;
    let (version, payload) = body.strip_prefix(MAGIC)?.split_first_chunk()?;
    (checksum(body) == stored[..]).then_some((u32::from_be_bytes(*version), payload))
}
