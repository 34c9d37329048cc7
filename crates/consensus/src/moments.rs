//! Reports rare moments of the store to a simulation, which aims its faults at them.

use std::cell::RefCell;

use crate::ids::ShardId;

/// A point in the work of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The installation of a snapshot begins.
    Install,
    /// The building of a snapshot begins.
    Build,
    /// The deletion of the oldest log entries begins.
    Purge,
    /// The deletion of conflicting log entries begins.
    Truncate,
    /// The erasure of a replica begins.
    Erase(ShardId),
    /// A vote was stored.
    Vote,
    /// A change of members is being applied.
    Members,
    /// A batch, a sync or the renaming of a snapshot follows.
    Write,
}

type Observer = Box<dyn Fn(Moment)>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

impl Moment {
    /// From now on, calls `observer` at each moment of this thread. See [`block_this_thread`](crate::block_this_thread).
    pub fn observe(observer: impl Fn(Self) + 'static) {
        OBSERVER.set(Some(Box::new(observer)));
    }

    pub(crate) fn report(self) {
        OBSERVER.with_borrow(|observer| {
            if let Some(observer) = observer {
                observer(self);
            }
        });
    }
}
