//! The elements of an array or the pairs of an object.
//!
//! Copies of a document share them, and a change copies only the containers on its path that are still shared. A container
//! that was read from a row keeps its stored bytes, and is decoded when its members are first used as a slice.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use super::encoding::{self, VALIDATED};
use super::extent::Extent;
use super::{Jsonb, key_order};

/// So many lookups in the stored bytes cost about as much as decoding them. Further ones use the tree.
const UNDECODED_LOOKUPS_MAX: u32 = 12;

pub type Pair = (Arc<str>, Jsonb);

/// An element or a [`Pair`].
pub trait Member: Clone {
    fn member_extent(&self) -> Extent;

    fn value_mut(&mut self) -> &mut Jsonb;

    /// The members of a container of this kind.
    fn all_of(container: Jsonb) -> Option<Members<Self>>;
}

#[derive(Clone)]
pub struct Members<T>(Arc<Shared<T>>);

struct Shared<T> {
    extent: Extent,
    form: Form<T>,
}

enum Form<T> {
    Tree(Vec<T>),
    Stored { bytes: Box<[u8]>, lookups: AtomicU32, decoded: OnceLock<Members<T>> },
}

impl<T: Member> Members<T> {
    /// `bytes` are a valid container of this kind.
    pub(super) fn undecoded(bytes: &[u8], extent: Extent) -> Members<T> {
        let form = Form::Stored { bytes: bytes.into(), lookups: AtomicU32::new(0), decoded: OnceLock::new() };
        Members(Arc::new(Shared { extent, form }))
    }

    pub fn len(&self) -> usize {
        match &self.0.form {
            Form::Tree(members) => members.len(),
            Form::Stored { bytes, .. } => encoding::members_of(bytes).expect(VALIDATED).0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn extent(&self) -> Extent {
        self.0.extent
    }

    pub(super) fn stored(&self) -> Option<&[u8]> {
        if let Form::Stored { bytes, .. } = &self.0.form { Some(bytes) } else { None }
    }

    /// Inserts members before a position. The caller keeps the keys of an object in order.
    pub fn insert(&mut self, position: usize, new: impl IntoIterator<Item = T>) {
        let (members, extent) = self.unshared();
        members.splice(position..position, new.into_iter().inspect(|member| extent.include(member.member_extent())));
    }

    pub fn remove(&mut self, position: usize) {
        let (members, extent) = self.unshared();
        extent.exclude(members.remove(position).member_extent());
    }

    /// Changes one value. `change` must pass no checkpoint after it has modified the value.
    pub fn update<R>(&mut self, position: usize, change: impl FnOnce(&mut Jsonb) -> R) -> R {
        let (members, extent) = self.unshared();
        let before = members[position].member_extent();
        let result = change(members[position].value_mut());
        extent.exclude(before);
        extent.include(members[position].member_extent());
        result
    }

    /// Passes checkpoints only if it has to copy the members, so not when it is called again.
    fn unshared(&mut self) -> (&mut Vec<T>, &mut Extent) {
        if self.stored().is_some() || Arc::get_mut(&mut self.0).is_none() {
            *self = self.to_vec().into();
        }
        match Arc::get_mut(&mut self.0) {
            Some(Shared { form: Form::Tree(members), extent }) => (members, extent),
            _ => unreachable!("the members were just copied"),
        }
    }

    /// The stored bytes, if the next lookup should search them.
    fn bytes_for_lookup(&self) -> Option<&[u8]> {
        let Form::Stored { bytes, lookups, decoded } = &self.0.form else { return None };
        // An increment that is lost in a race only delays the decoding.
        let count = lookups.load(Relaxed);
        if count >= UNDECODED_LOOKUPS_MAX || decoded.get().is_some() {
            return None;
        }
        lookups.store(count + 1, Relaxed);
        interrupt::advance(bytes.len());
        Some(bytes)
    }
}

impl Members<Jsonb> {
    pub(super) fn element(&self, position: usize) -> Cow<'_, Jsonb> {
        match self.bytes_for_lookup() {
            Some(bytes) => Cow::Owned(encoding::element_of(bytes, position).expect(VALIDATED)),
            None => Cow::Borrowed(&self[position]),
        }
    }
}

impl Members<Pair> {
    /// The position of a key, or the position at which it would be inserted.
    pub fn search(&self, key: &str) -> Result<usize, usize> {
        self.binary_search_by(|(own, _)| key_order(own, key))
    }

    pub(super) fn field(&self, key: &str) -> Option<Cow<'_, Jsonb>> {
        match self.bytes_for_lookup() {
            Some(bytes) => encoding::field_of(bytes, key).expect(VALIDATED).map(Cow::Owned),
            None => Some(Cow::Borrowed(&self[self.search(key).ok()?].1)),
        }
    }
}

impl<T: Member> From<Vec<T>> for Members<T> {
    fn from(members: Vec<T>) -> Members<T> {
        let mut extent = Extent::CONTAINER;
        members.iter().for_each(|member| extent.include(member.member_extent()));
        Members(Arc::new(Shared { extent, form: Form::Tree(members) }))
    }
}

impl<T: Member> FromIterator<T> for Members<T> {
    fn from_iter<I: IntoIterator<Item = T>>(members: I) -> Members<T> {
        members.into_iter().collect::<Vec<T>>().into()
    }
}

impl<T: Member> Deref for Members<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match &self.0.form {
            Form::Tree(members) => members.as_slice(),
            Form::Stored { bytes, decoded, .. } => {
                let decode = || encoding::take_tree(&mut &bytes[..]).ok().and_then(T::all_of).expect(VALIDATED);
                let members: &Members<T> = decoded.get_or_init(decode);
                members
            }
        }
    }
}

impl<'a, T: Member> IntoIterator for &'a Members<T> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: Member + fmt::Debug> fmt::Debug for Members<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Member for Jsonb {
    fn member_extent(&self) -> Extent {
        self.extent()
    }

    fn value_mut(&mut self) -> &mut Jsonb {
        self
    }

    fn all_of(container: Jsonb) -> Option<Members<Jsonb>> {
        if let Jsonb::Array(elements) = container { Some(elements) } else { None }
    }
}

impl Member for Pair {
    fn member_extent(&self) -> Extent {
        self.1.extent().with_key(self.0.len())
    }

    fn value_mut(&mut self) -> &mut Jsonb {
        &mut self.1
    }

    fn all_of(container: Jsonb) -> Option<Members<Pair>> {
        if let Jsonb::Object(pairs) = container { Some(pairs) } else { None }
    }
}
