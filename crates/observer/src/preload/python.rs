//! Tells the listings of an import from those of the program. Python lists each folder in `sys.path`, and uses only its modules.
//!
//! An audit hook in C works in any interpreter, also with `-I` or another `PYTHONPATH`:
//! <https://docs.python.org/3/c-api/sys.html#c.PySys_AddAuditHook>.

use core::ffi::c_int;
use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use super::text::bytes;
use super::{next, symbols};
use crate::sys::{self, number};

/// The modules that search for code, by the starts of their names.
const SEARCHERS: [&str; 4] = [
    "_frozen_importlib",
    "importlib",
    "pkg_resources",
    "meson._runtime.",
];
const NAMES: [&str; 6] = [
    "PySys_AddAuditHook",
    "PyGILState_GetThisThreadState",
    "PyEval_GetGlobals",
    "PyDict_GetItemString",
    "PyUnicode_AsUTF8",
    "PyErr_Clear",
];

static FUNCTIONS: [AtomicUsize; NAMES.len()] = [const { AtomicUsize::new(0) }; NAMES.len()];
static HAS_HOOK: AtomicBool = AtomicBool::new(false);
/// The threads whose next listing searches for code.
static SEARCHING: [AtomicUsize; 16] = [const { AtomicUsize::new(0) }; 16];

pub(super) unsafe fn find() {
    for (name, function) in NAMES.iter().zip(&FUNCTIONS) {
        match symbols::find(name, false) {
            None => return,
            Some(address) => function.store(address, Relaxed),
        }
    }
}

fn functions() -> [usize; NAMES.len()] {
    FUNCTIONS.each_ref().map(|it| it.load(Relaxed))
}

unsafe fn thread() -> (usize, &'static AtomicUsize) {
    let id = sys::call(number::GETTID, []).unwrap_or(0);
    (id, &SEARCHING[id % SEARCHING.len()])
}

/// Must be called once for each listing.
pub(super) unsafe fn is_import() -> bool {
    let [add_hook, state_of_thread, .., last] = functions();
    if HAS_HOOK.load(Relaxed) {
        let (id, slot) = thread();
        return slot.compare_exchange(id, 0, Relaxed, Relaxed).is_ok();
    }
    // The first listing of an interpreter belongs to its start. Until then, it may replace the allocator of the hook.
    let runs = last != 0 && next::call(state_of_thread, []) != 0;
    if runs && !HAS_HOOK.swap(true, Relaxed) {
        next::call(add_hook, [audit as *const () as usize, 0]);
    }
    runs
}

unsafe extern "C" fn audit(event: usize, _: usize, _: usize) -> c_int {
    if *(event as *const u8) == b'o' && matches!(bytes(event), b"os.listdir" | b"os.scandir") {
        let [.., globals, item, as_text, clear_error] = functions();
        let call = |function, arguments: [usize; 2]| {
            Some(next::call(function, arguments)).filter(|it| *it != 0)
        };
        let name =
            call(globals, [0, 0]).and_then(|it| call(item, [it, c"__name__".as_ptr() as usize]));
        let name = name
            .and_then(|it| call(as_text, [it, 0]).or_else(|| call(clear_error, [0, 0]).and(None)));
        let name = bytes(name.unwrap_or(0));
        let (id, slot) = thread();
        let searches = SEARCHERS.iter().any(|it| name.starts_with(it.as_bytes()));
        slot.store(if searches { id } else { 0 }, Relaxed);
    }
    0
}
