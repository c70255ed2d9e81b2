//! Looks for a row by its primary key among the rows of the tenant that the transaction has last used.
//!
//! That saves the read of the key's index, which may be in another range. A row that is found there is the wanted one, because the
//! key is unique. If there is none, the index is read as usual.

use catalog::ValueEncoding;
use env::FastPath;
use env::sync::Mutex;
use keyspace::{Key, encoding};
use smallvec::SmallVec;

use crate::row_format::{IndexFormat, TableFormat};

/// A longer name of a tenant is not remembered.
const TENANT_BYTES_MAX: usize = 256;

#[derive(Default)]
pub struct LastTenant(Mutex<Option<Tenant>>);

/// A bucket and a tenant, as keys store them.
struct Tenant {
    encoding: ValueEncoding,
    bytes: SmallVec<[u8; 24]>,
}

impl LastTenant {
    pub fn forget(&self) {
        *self.0.lock() = None;
    }

    /// Passes the bucket and the tenant as keys store them, if there is one.
    #[inline]
    pub fn inspect(&self, visit: impl FnOnce(ValueEncoding, &[u8])) {
        if let Some(tenant) = &*self.0.lock() {
            visit(tenant.encoding, &tenant.bytes);
        }
    }

    /// Remembers the tenant with which a key or a bound of the index begins, if it has one.
    #[inline]
    pub(crate) fn note(&self, index: &IndexFormat, key: &[u8]) {
        if let Some(tenant) = index.tenant_encoding().and_then(|encoding| Tenant::of(index, encoding, key)) {
            *self.0.lock() = Some(tenant);
        }
    }

    /// The keys that the rows of these `entries` of `index` have if they are the last tenant's. `None` if there is no guess.
    #[inline]
    pub(crate) fn row_keys<'e, Keys: FromIterator<Key>>(
        &self,
        fast_paths: &env::FastPaths,
        (table, index): (&TableFormat, &IndexFormat),
        entries: impl IntoIterator<Item = &'e Key>,
    ) -> Option<Keys> {
        if !index.locates_rows() {
            return None;
        }
        let (rows, last) = (table.primary(), self.0.lock());
        let tenant = last.as_ref().filter(|tenant| rows.tenant_encoding() == Some(tenant.encoding))?;
        let row_key = |entry| Key::from([rows.prefix(), &tenant.bytes[..], index.order_of(entry)].concat());
        fast_paths.take(FastPath::TenantGuess).then(|| entries.into_iter().map(row_key).collect())
    }
}

impl Tenant {
    fn of(index: &IndexFormat, encoding: ValueEncoding, key: &[u8]) -> Option<Tenant> {
        let bytes = key.strip_prefix(index.prefix())?;
        let mut value = bytes;
        encoding::take_int(&mut value)?;
        let length = bytes.len() - value.len() + encoding.value_len(value)?;
        (length <= TENANT_BYTES_MAX).then(|| Tenant { encoding, bytes: SmallVec::from_slice(&bytes[..length]) })
    }
}
