//! System calls that pass no hook, and leave `errno` as it is.

use core::arch::asm;
use core::ffi::CStr;

#[cfg(target_arch = "x86_64")]
#[cfg_attr(not(preload), allow(dead_code))]
pub(crate) mod number {
    pub(crate) const CLOSE: usize = 3;
    pub(crate) const FACCESSAT: usize = 269;
    pub(crate) const FGETXATTR: usize = 193;
    pub(crate) const FSTATAT: usize = 262;
    pub(crate) const GETCWD: usize = 79;
    pub(crate) const GETRLIMIT: usize = 97;
    pub(crate) const GETTID: usize = 186;
    pub(crate) const MMAP: usize = 9;
    pub(crate) const MUNMAP: usize = 11;
    pub(crate) const OPENAT: usize = 257;
    pub(crate) const PREAD: usize = 17;
    pub(crate) const READLINKAT: usize = 267;
    pub(crate) const RENAMEAT2: usize = 316;
    pub(crate) const STATX: usize = 332;
    pub(crate) const WRITEV: usize = 20;
}

#[cfg(target_arch = "aarch64")]
#[cfg_attr(not(preload), allow(dead_code))]
pub(crate) mod number {
    pub(crate) const CLOSE: usize = 57;
    pub(crate) const FACCESSAT: usize = 48;
    pub(crate) const FGETXATTR: usize = 10;
    pub(crate) const FSTATAT: usize = 79;
    pub(crate) const GETCWD: usize = 17;
    pub(crate) const GETRLIMIT: usize = 163;
    pub(crate) const GETTID: usize = 178;
    pub(crate) const MMAP: usize = 222;
    pub(crate) const MUNMAP: usize = 215;
    pub(crate) const OPENAT: usize = 56;
    pub(crate) const PREAD: usize = 67;
    pub(crate) const READLINKAT: usize = 78;
    pub(crate) const RENAMEAT2: usize = 276;
    pub(crate) const STATX: usize = 291;
    pub(crate) const WRITEV: usize = 66;
}

pub(crate) const AT_FDCWD: usize = -100_isize as usize;
const O_NONBLOCK: usize = 0o4000;
const O_CLOEXEC: usize = 0o2_000_000;

/// Returns `None` after an error.
///
/// # Safety
/// The arguments must be valid for the call.
pub(crate) unsafe fn call<const N: usize>(number: usize, given: [usize; N]) -> Option<usize> {
    let [a, b, c, d, e, f] = core::array::from_fn(|at| given.get(at).copied().unwrap_or(0));
    let result: isize;
    // SAFETY: These are the conventions in syscall(2).
    unsafe {
        #[cfg(target_arch = "x86_64")]
        asm!("syscall", inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
            in("r8") e, in("r9") f, lateout("rcx") _, lateout("r11") _, options(nostack));
        #[cfg(target_arch = "aarch64")]
        asm!("svc 0", in("x8") number, inlateout("x0") a => result, in("x1") b, in("x2") c, in("x3") d,
            in("x4") e, in("x5") f, options(nostack));
    }
    usize::try_from(result).ok()
}

/// The fields of `struct stat`.
pub(crate) struct Status([u64; 18]);

#[cfg_attr(not(preload), allow(dead_code))]
impl Status {
    /// An empty path means `folder` itself.
    pub(crate) fn of(folder: usize, path: &CStr) -> Option<Self> {
        const AT_EMPTY_PATH: usize = 0x1000;
        let mut fields = [0; 18];
        let (path, to) = (path.as_ptr() as usize, fields.as_mut_ptr() as usize);
        // SAFETY: The structure has at most 144 bytes.
        unsafe { call(number::FSTATAT, [folder, path, to, AT_EMPTY_PATH]) }.map(|_| Self(fields))
    }

    pub(crate) fn mode(&self) -> u32 {
        self.0[if cfg!(target_arch = "x86_64") { 3 } else { 2 }] as u32
    }

    pub(crate) fn is_file(&self) -> bool {
        self.mode() & 0o170_000 == 0o100_000
    }

    /// Returns the size, and the seconds and nanoseconds of the last modification.
    pub(crate) fn version(&self) -> [u64; 3] {
        [self.0[6], self.0[11], self.0[12]]
    }
}

pub(crate) struct File(pub(crate) usize);

impl File {
    pub(crate) fn open(path: &CStr, flags: usize) -> Option<Self> {
        let (path, flags) = (path.as_ptr() as usize, flags | O_CLOEXEC | O_NONBLOCK);
        // SAFETY: The path ends with a zero.
        unsafe { call(number::OPENAT, [AT_FDCWD, path, flags]) }.map(Self)
    }

    /// Returns these bytes of the file. Those behind its end are zero.
    pub(crate) fn read<const N: usize>(&self, offset: u64) -> Option<[u8; N]> {
        let mut bytes = [0; N];
        let to = bytes.as_mut_ptr() as usize;
        // SAFETY: The array has this length.
        unsafe { call(number::PREAD, [self.0, to, N, offset as usize]) }.map(|_| bytes)
    }
}

impl Drop for File {
    fn drop(&mut self) {
        // SAFETY: It owns the descriptor.
        unsafe { call(number::CLOSE, [self.0]) };
    }
}
