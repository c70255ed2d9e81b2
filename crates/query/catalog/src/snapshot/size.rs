//! Limits the memory of definitions. Every node holds the whole catalog, also after a restart, and cannot refuse a committed
//! change. A node also holds what its sessions keep: temporary objects, uncommitted changes and replaced versions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use keyspace::NodeId;
use sqlstate::{SqlError, SqlResult};

use super::Catalog;
use crate::descriptor::DescriptorId;

/// A decoded descriptor is several times as large as its row, and a node holds several versions of the catalog.
const HEAP_DIVISOR: usize = 32;

/// Sizes are rounded up to this. It covers the indexes of a small descriptor, and most small changes then add nothing.
const UNIT_BYTES: usize = 512;

/// The share of the limit that one job takes. It stands for the job's tasks and its session.
const JOB_BYTES: usize = 16 << 10;

/// The sum of all [`Size`] values in this process, whose heap the limit protects.
static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The sum of the sizes that were created since the other nodes last reported that they have room.
static UNREPORTED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The other nodes are asked whenever that sum reaches this fraction of the limit, so most changes need no request.
const REPORT_DIVISOR: usize = 8;

/// The size of one version of a descriptor. It counts for as long as any snapshot has that version.
#[derive(Debug)]
pub(super) struct Size {
    bytes: usize,
    is_temporary: bool,
}

impl Size {
    fn new(bytes: usize, is_temporary: bool) -> Option<Arc<Size>> {
        let bytes = bytes.next_multiple_of(UNIT_BYTES);
        HELD_BYTES.fetch_add(bytes, Ordering::Relaxed);
        UNREPORTED_BYTES.fetch_add(bytes, Ordering::Relaxed);
        (bytes > 0).then(|| Arc::new(Size { bytes, is_temporary }))
    }

    fn stored_bytes(&self) -> usize {
        if self.is_temporary { 0 } else { self.bytes }
    }
}

impl Drop for Size {
    fn drop(&mut self) {
        HELD_BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

fn limit_bytes() -> usize {
    interrupt::heap_limit() / HEAP_DIVISOR
}

impl Catalog {
    /// Records the length of a descriptor's row, which is zero once it is deleted.
    pub fn set_stored_size(&mut self, id: DescriptorId, bytes: usize) {
        self.set_size(id, Size::new(bytes, false));
    }

    /// The same for a temporary descriptor, with the length that its row would have.
    pub fn set_temporary_size(&mut self, id: DescriptorId, bytes: usize) {
        self.set_size(id, Size::new(bytes, true));
    }

    /// The recorded size of a descriptor, which is rounded up.
    pub fn size_of(&self, id: DescriptorId) -> usize {
        self.objects.sizes.get(&id).map_or(0, |size| size.bytes)
    }

    /// Records that this catalog has the version of a descriptor that `other` has.
    pub fn share_size(&mut self, id: DescriptorId, other: &Catalog) {
        self.set_size(id, other.objects.sizes.get(&id).cloned());
    }

    fn set_size(&mut self, id: DescriptorId, size: Option<Arc<Size>>) {
        let objects = Arc::make_mut(&mut self.objects);
        objects.total_bytes += size.as_deref().map_or(0, Size::stored_bytes);
        let old = match size {
            Some(size) => objects.sizes.insert(id, size),
            None => objects.sizes.remove(&id),
        };
        objects.total_bytes -= old.as_deref().map_or(0, Size::stored_bytes);
    }

    /// Fails with 53200 if the catalog is larger than `before`, and too large for this node's memory.
    pub fn check_growth(&self, before: &Catalog) -> SqlResult<()> {
        let (bytes, limit) = (self.objects.total_bytes, limit_bytes());
        if bytes <= limit.max(before.objects.total_bytes) {
            return Ok(());
        }
        let detail = format!("The definitions of all databases would take {bytes} bytes, and the limit is {limit}.");
        Err(out_of_memory(detail, "Drop unused objects"))
    }

    /// The size of the descriptors that this node holds beside the permanent ones of this catalog.
    fn other_bytes(&self) -> usize {
        HELD_BYTES.load(Ordering::Relaxed).saturating_sub(self.objects.total_bytes)
    }

    /// Fails with 53200 if this node holds too many descriptors beside the permanent ones of this catalog.
    pub fn check_other_versions(&self) -> SqlResult<()> {
        let (bytes, limit) = (self.other_bytes(), limit_bytes());
        if bytes <= limit {
            return Ok(());
        }
        let detail = format!(
            "The temporary, uncommitted and replaced definitions on this node take {bytes} bytes, and the limit is {limit}."
        );
        Err(out_of_memory(detail, "Drop temporary objects, end old transactions and idle sessions"))
    }

    /// True if a cache should keep no catalog that is older than this one, so that it does not use up that limit.
    pub fn displaces_older_versions(&self) -> bool {
        self.other_bytes() > limit_bytes() / 2
    }
}

/// Fails with 53200 if another node holds too many descriptors. Each change makes it hold one more version of those that its
/// sessions keep. `find_full` asks the other nodes, and returns one that fails [`Catalog::check_other_versions`].
pub async fn check_other_nodes(find_full: impl Future<Output = Option<NodeId>>) -> SqlResult<()> {
    if UNREPORTED_BYTES.load(Ordering::Relaxed) < limit_bytes() / REPORT_DIVISOR {
        return Ok(());
    }
    let Some(NodeId(node)) = find_full.await else {
        UNREPORTED_BYTES.store(0, Ordering::Relaxed);
        return Ok(());
    };
    let detail = format!("The temporary, uncommitted and replaced definitions on node {node} exceed their limit.");
    Err(out_of_memory(detail, "Drop temporary objects, end old transactions and idle sessions on that node"))
}

/// Fails with 53200 if this node could not run `count` jobs.
pub fn check_job_count(count: usize) -> SqlResult<()> {
    let limit = limit_bytes() / JOB_BYTES;
    if count <= limit {
        return Ok(());
    }
    let detail = format!("The cluster would have {count} background jobs, and the limit is {limit}.");
    Err(out_of_memory(detail, "Cancel jobs or drop the objects that need them"))
}

fn out_of_memory(detail: String, remedy: &str) -> SqlError {
    SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory for the catalog")
        .with_detail(detail)
        .with_hint(format!("{remedy}, give the nodes more memory, or run the statement as a superuser."))
}
