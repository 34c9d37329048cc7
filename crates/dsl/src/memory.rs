//! Stops a function of Starlark that builds a huge value, like `join`, `replace` or `str`.
//!
//! Starlark checks its heap only between statements, and its functions cannot be replaced. An allocator cannot return an
//! error to them either, so it reports the line and ends the program.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::{Cell, RefCell};

use starlark::codemap::FileSpan;

/// Smaller blocks do not count. Starlark's own check finds many small ones.
const COUNTED_FROM: usize = 1 << 20;
/// The exit code of `mesonctl` for bad input.
const BAD_INPUT: i32 = 2;

thread_local! {
    /// The bytes that this thread may still allocate. `None`: it evaluates no file.
    static ROOM: Cell<Option<usize>> = const { Cell::new(None) };
    static STATEMENT: RefCell<Option<FileSpan>> = const { RefCell::new(None) };
}

/// The global allocator of a program that compiles the files of users.
#[derive(Debug)]
pub struct LimitedAllocator;

/// Limits the memory of this thread during `evaluate`.
pub(crate) fn limited<T>(heap_bytes: usize, evaluate: impl FnOnce() -> T) -> T {
    // The heap grows by doubling, and its collector copies it.
    ROOM.set(Some(heap_bytes.saturating_mul(4)));
    let result = evaluate();
    ROOM.set(None);
    result
}

/// Notes the statement of the user that is running, because errors about limits have no place.
pub(crate) fn set_statement(span: Option<FileSpan>) {
    STATEMENT.set(span);
}

pub(crate) fn statement() -> Option<FileSpan> {
    STATEMENT.with_borrow(Clone::clone)
}

fn change(old: usize, new: usize) {
    if old < COUNTED_FROM && new < COUNTED_FROM {
        return;
    }
    let Some(room) = ROOM.take() else {
        return;
    };
    if let Some(left) = room.saturating_add(old).checked_sub(new) {
        return ROOM.set(Some(left));
    }
    let place = statement().map_or_else(|| "the workflow file".to_owned(), |it| it.to_string());
    eprintln!(
        "error: cannot evaluate {place}: it builds a value that exceeds the limit of memory; a workflow file only describes \
         steps, so let a step write large data"
    );
    std::process::exit(BAD_INPUT);
}

// SAFETY: Each method passes its arguments on to `System`.
#[expect(unsafe_code, reason = "GlobalAlloc is an unsafe trait")]
unsafe impl GlobalAlloc for LimitedAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        change(0, layout.size());
        // SAFETY: See above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        change(0, layout.size());
        // SAFETY: See above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        change(layout.size(), size);
        // SAFETY: See above.
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        change(layout.size(), 0);
        // SAFETY: See above.
        unsafe { System.dealloc(pointer, layout) }
    }
}
