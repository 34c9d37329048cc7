//! Texts of a limited length, on the stack.

use core::ffi::CStr;
use core::mem::MaybeUninit;

use crate::sys::{self, AT_FDCWD, number};

/// `PATH_MAX` of Linux.
pub(super) const MAX_PATH: usize = 4_096;

/// Returns the bytes of a C string. A null pointer is empty.
pub(super) unsafe fn bytes<'t>(text: usize) -> &'t [u8] {
    match text {
        0 => &[],
        _ => CStr::from_ptr(text as _).to_bytes(),
    }
}

pub(super) struct Text<const N: usize = MAX_PATH> {
    bytes: [MaybeUninit<u8>; N],
    length: usize,
}

impl<const N: usize> Text<N> {
    pub(super) const fn new() -> Self {
        let bytes = [const { MaybeUninit::uninit() }; N];
        Self { bytes, length: 0 }
    }

    pub(super) fn get(&self) -> &[u8] {
        // SAFETY: These bytes have been written.
        unsafe { core::slice::from_raw_parts(self.bytes.as_ptr().cast(), self.length) }
    }

    pub(super) fn clear(&mut self) -> &mut Self {
        self.length = 0;
        self
    }

    /// Returns `None` if the part does not fit.
    pub(super) fn add(&mut self, part: &[u8]) -> Option<&mut Self> {
        let room = self.bytes.get_mut(self.length..self.length + part.len())?;
        room.write_copy_of_slice(part);
        self.length += part.len();
        Some(self)
    }

    pub(super) fn add_number(&mut self, number: u64) -> Option<&mut Self> {
        if number >= 10 {
            self.add_number(number / 10)?;
        }
        self.add(&[b'0' + (number % 10) as u8])
    }

    pub(super) fn terminated(&mut self) -> Option<&CStr> {
        self.add(&[0])?.length -= 1;
        // SAFETY: A zero follows the text.
        Some(unsafe { CStr::from_ptr(self.bytes.as_ptr().cast()) })
    }

    /// Replaces the text by what a system call writes to an address with some room. `None`: it may not have fitted.
    pub(super) unsafe fn fill(
        &mut self,
        call: impl FnOnce(usize, usize) -> Option<usize>,
    ) -> Option<&mut [u8]> {
        let to = self.bytes.as_mut_ptr();
        self.length = call(to as usize, N).filter(|it| *it < N)?;
        Some(core::slice::from_raw_parts_mut(to.cast(), self.length))
    }

    pub(super) unsafe fn read_link(&mut self, link: &CStr) -> Option<&[u8]> {
        let link = link.as_ptr() as usize;
        Some(self.fill(|to, room| sys::call(number::READLINKAT, [AT_FDCWD, link, to, room]))?)
    }

    /// Replaces the text by the absolute form of a path that starts at the descriptor `folder`. The root is empty.
    pub(super) unsafe fn resolve(&mut self, folder: usize, path: &[u8]) -> Option<()> {
        let to = self.bytes.as_mut_ptr() as usize;
        self.length = match path {
            [b'/', ..] => 0,
            _ if folder as i32 == AT_FDCWD as i32 => sys::call(number::GETCWD, [to, N])? - 1,
            _ => {
                let mut link = Text::<40>::new();
                link.add(b"/proc/self/fd/")?
                    .add_number(u64::from(folder as u32))?;
                self.read_link(link.terminated()?)?.len()
            }
        };
        if self.get() == b"/" {
            self.length = 0;
        }
        self.follow(path)
    }

    /// Appends the parts of a relative path.
    pub(super) fn follow(&mut self, path: &[u8]) -> Option<()> {
        for part in path.split(|it| *it == b'/') {
            match part {
                b"" | b"." => {}
                b".." => self.length = folder_of(self.get()).len(),
                _ => _ = self.add(b"/")?.add(part)?,
            }
        }
        Some(())
    }
}

/// Returns the part before the last slash.
pub(super) fn folder_of(path: &[u8]) -> &[u8] {
    let end = path.iter().rposition(|it| *it == b'/');
    path.get(..end.unwrap_or(0)).unwrap_or_default()
}

/// Returns the part after the first `text`.
pub(super) fn after<'p>(path: &'p [u8], text: &[u8]) -> Option<&'p [u8]> {
    let mut starts = path
        .iter()
        .enumerate()
        .filter(|it| Some(it.1) == text.first());
    starts.find_map(|(at, _)| path.get(at..)?.strip_prefix(text))
}
