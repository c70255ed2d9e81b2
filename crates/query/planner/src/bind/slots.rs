//! Allocation of parameter slots.
//!
//! `$n` occupies slot `n - 1`, or a routine's variables occupy the first slots. The binder's own slots follow: they hold
//! correlated columns, lifted literals and the values of `Expr::Let`.

pub(super) struct Slots {
    /// Slots below this belong to the caller.
    reserved: usize,
    next: usize,
    /// A parameter has appeared whose slot was already allocated for something else.
    collided: bool,
    /// The slot that all `Let` expressions share. The body of one never refers to the value of another.
    shared_let: Option<usize>,
}

impl Slots {
    pub fn new(reserved: usize) -> Slots {
        Slots { reserved, next: reserved, collided: false, shared_let: None }
    }

    /// Reserves the first `count` slots for the caller.
    pub fn reserve(&mut self, count: usize) {
        if count > self.reserved {
            self.collided |= self.next > self.reserved;
            self.reserved = count;
            self.next = self.next.max(count);
        }
    }

    pub fn allocate(&mut self) -> usize {
        self.next += 1;
        self.next - 1
    }

    /// Continues after the `count` slots that another binder has used.
    pub fn skip_to(&mut self, count: usize) {
        self.next = self.next.max(count);
    }

    pub fn for_let(&mut self) -> usize {
        let slot = self.shared_let.unwrap_or_else(|| self.allocate());
        *self.shared_let.insert(slot)
    }

    pub fn reserved(&self) -> usize {
        self.reserved
    }

    /// If true, the statement must be bound again with [`Slots::reserved`] slots reserved from the start.
    pub fn collided(&self) -> bool {
        self.collided
    }

    pub fn count(&self) -> usize {
        self.next
    }
}
