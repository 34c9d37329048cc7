//! The log of the process, and the two variables that have brought the library into it.

use core::ffi::CStr;
use core::sync::atomic::{AtomicBool, AtomicPtr, AtomicU8, Ordering};

use super::text::{Text, bytes};
use super::{known, next};
use crate::sys::{self, File, number};
use crate::{LOG, PRELOAD};

const O_RDWR: usize = 2;
const O_APPEND: usize = 0o2000;
const RLIMIT_FSIZE: usize = 1;
/// With a lower limit for files, an entry could end the process with SIGXFSZ.
const LEAST_FILE_LIMIT: u64 = 1 << 32;

// They are set at the start of the process, or of a fork, while it has one thread.
static mut PATH: Text = Text::new();
static mut LIBRARY: Text = Text::new();
static HAS_STARTED: AtomicBool = AtomicBool::new(false);
/// The first byte of the log. Unlike the file, it can be written without a descriptor, free space or a permission.
static IS_INCOMPLETE: AtomicPtr<AtomicU8> = AtomicPtr::new(core::ptr::null_mut());

pub(super) unsafe fn path() -> &'static CStr {
    CStr::from_ptr((*core::ptr::addr_of!(PATH)).get().as_ptr().cast())
}

pub(super) unsafe fn library() -> &'static CStr {
    CStr::from_ptr((*core::ptr::addr_of!(LIBRARY)).get().as_ptr().cast())
}

/// Returns whether the process is observed.
pub(super) unsafe fn is_open() -> bool {
    if !HAS_STARTED.load(Ordering::Relaxed) && !next::environ.is_null() {
        HAS_STARTED.store(true, Ordering::Relaxed);
        take_variables();
    }
    !IS_INCOMPLETE.load(Ordering::Acquire).is_null()
}

/// Returns the place and the value of a variable in a list like `environ`.
pub(super) unsafe fn variable(list: usize, name: &str) -> Option<(*mut usize, &'static [u8])> {
    let value = |it| bytes(it).strip_prefix(name.as_bytes())?.strip_prefix(b"=");
    places(list).find_map(|place| Some((place, value(*place)?)))
}

/// Returns the places in a list that ends with a null pointer.
pub(super) unsafe fn places(list: usize) -> impl Iterator<Item = *mut usize> {
    let all = (0..).map(move |at| (list as *mut usize).wrapping_add(at));
    all.take_while(move |place| list != 0 && **place != 0)
}

#[cold]
unsafe fn take_variables() -> Option<()> {
    let remove = |place: *mut usize| places(place as usize).for_each(|it| *it = *it.add(1));
    let (place, log) = variable(next::environ as usize, LOG)?;
    remove(place);
    let (place, all) = variable(next::environ as usize, PRELOAD)?;
    let own = all.rsplit(|it| *it == b':').next()?;
    (*core::ptr::addr_of_mut!(LIBRARY)).add(own)?.terminated()?;
    match all.len().checked_sub(own.len() + 1) {
        Some(end) => *(*place as *mut u8).add(PRELOAD.len() + 1 + end) = 0,
        None => remove(place),
    }
    switch(log)
}

/// Continues with another log, or with none if it does not exist.
pub(super) unsafe fn switch(log: &[u8]) -> Option<()> {
    const READ_AND_WRITE: usize = 3;
    const MAP_SHARED: usize = 1;
    IS_INCOMPLETE.store(core::ptr::null_mut(), Ordering::Release);
    known::forget();
    let own = (*core::ptr::addr_of_mut!(PATH)).clear().add(log)?;
    let file = File::open(own.terminated()?, O_RDWR)?;
    let page = sys::call(number::MMAP, [0, 1, READ_AND_WRITE, MAP_SHARED, file.0, 0])?;
    IS_INCOMPLETE.store(page as _, Ordering::Release);
    Some(())
}

/// Appends an entry with one write, so that those of other processes stay whole.
pub(super) unsafe fn write(kind: u8, start: &[u8], text: &[u8]) {
    let (kind, mut limits) = ([kind], [0_u64; 2]);
    let parts = [&kind[..], start, text, &[0]].map(|it| [it.as_ptr() as usize, it.len()]);
    sys::call(
        number::GETRLIMIT,
        [RLIMIT_FSIZE, limits.as_mut_ptr() as usize],
    );
    let file = File::open(path(), O_RDWR | O_APPEND).filter(|_| limits[0] >= LEAST_FILE_LIMIT);
    let append = |it: File| sys::call(number::WRITEV, [it.0, parts.as_ptr() as usize, parts.len()]);
    if file.and_then(append) != Some(start.len() + text.len() + 2) {
        give_up();
    }
}

pub(super) unsafe fn give_up() {
    if let Some(flag) = IS_INCOMPLETE.load(Ordering::Acquire).as_ref() {
        flag.store(1, Ordering::Relaxed);
    }
}
