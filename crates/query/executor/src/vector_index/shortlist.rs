//! The members with the lowest ranks among all that were offered.

use smallvec::SmallVec;

pub type Name = SmallVec<[u8; 16]>;

#[derive(Clone)]
pub struct Shortlist {
    /// At least so many members are kept, and at most twice as many.
    capacity: usize,
    /// No member of the list has a higher rank, and none that was dropped has a lower one.
    horizon: u32,
    members: Vec<(u32, Name)>,
}

impl Shortlist {
    pub fn new(capacity: usize, horizon: u32) -> Shortlist {
        Shortlist { capacity, horizon, members: Vec::new() }
    }

    #[inline(always)]
    pub fn offer(&mut self, rank: u32, name: &[u8]) {
        if rank < self.horizon {
            self.push(rank, name);
        }
    }

    #[inline(never)]
    fn push(&mut self, rank: u32, name: &[u8]) {
        self.members.push((rank, Name::from_slice(name)));
        if self.members.len() / 2 >= self.capacity {
            self.horizon = self.members.select_nth_unstable_by_key(self.capacity, |member| member.0).1.0;
            self.members.truncate(self.capacity);
        }
    }

    /// Removes the `count` lowest of the members whose ranks are below `limit`.
    pub fn take(&mut self, count: usize, limit: u32) -> Vec<(u32, Name)> {
        if count < self.members.len() {
            self.members.select_nth_unstable_by_key(count, |member| member.0);
        }
        let end = count.min(self.members.len());
        self.members.extract_if(..end, |member| member.0 < limit).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether a member with a rank below `limit` may have been dropped.
    pub fn has_dropped(&self, limit: u32) -> bool {
        self.horizon < limit
    }

    pub fn bytes(&self) -> usize {
        self.members.iter().map(|member| size_of_val(member) + member.1.len()).sum()
    }
}
