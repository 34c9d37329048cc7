//! Decides whether the library can enter a program. See elf(5) and ld.so(8).

use core::ffi::CStr;

use crate::sys::{self, File, Status, number};

/// Linux follows this many lines with `#!`.
const MAX_INTERPRETERS: usize = 4;
const MACHINE: u64 = if cfg!(target_arch = "x86_64") {
    62
} else {
    183
};
const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const PT_INTERP: u64 = 3;
const PT_NOTE: u64 = 4;
const DT_NEEDED: u64 = 1;
const DT_STRTAB: u64 = 5;

/// Returns false for a program that would ignore the library, refuse it, or bypass it.
#[must_use]
pub fn can_enter(path: &CStr) -> bool {
    follow(path, MAX_INTERPRETERS).unwrap_or(false)
}

fn follow(path: &CStr, interpreters: usize) -> Option<bool> {
    // Opening a device or a pipe could have an effect.
    let status = Status::of(sys::AT_FDCWD, path).filter(Status::is_file)?;
    let file = File::open(path, 0)?;
    let mut head = file.read::<256>(0)?;
    match &mut head {
        [0x7f, b'E', b'L', b'F', ..] => {
            Some(!has_privileges(&file, &status) && fits(&file, &head)?)
        }
        [b'#', b'!', line @ ..] => {
            let start = line.iter().position(|it| !b" \t".contains(it))?;
            let line = line.get_mut(start..)?;
            *line.iter_mut().find(|it| b" \t\n\0".contains(it))? = 0;
            let interpreter = CStr::from_bytes_until_nul(line).ok()?;
            follow(interpreter, interpreters.checked_sub(1)?)
        }
        // A shell runs it.
        _ => Some(true),
    }
}

fn has_privileges(file: &File, status: &Status) -> bool {
    let name = c"security.capability".as_ptr() as usize;
    // SAFETY: Without a buffer, the call only returns a size.
    status.mode() & 0o6000 != 0 || unsafe { sys::call(number::FGETXATTR, [file.0, name]) }.is_some()
}

fn field(bytes: &[u8], at: usize, size: usize) -> u64 {
    let digits = bytes.iter().skip(at).take(size).rev();
    digits.fold(0, |number, it| number << 8 | u64::from(*it))
}

#[derive(Clone, Copy, Default)]
struct Segment {
    kind: u64,
    offset: u64,
    address: u64,
    bytes: u64,
}

fn fits(file: &File, head: &[u8]) -> Option<bool> {
    if field(head, 4, 1) != 2 || field(head, 18, 2) != MACHINE {
        return Some(false);
    }
    let table = file.read::<{ 24 * 56 }>(field(head, 32, 8))?;
    let count = field(head, 56, 2) as usize;
    let segments = table
        .as_chunks::<56>()
        .0
        .iter()
        .take(count)
        .map(|it| Segment {
            kind: field(it, 0, 4),
            offset: field(it, 8, 8),
            address: field(it, 16, 8),
            bytes: field(it, 32, 8),
        });
    let of_kind = |kind| segments.clone().filter(move |it| it.kind == kind);
    // Go makes its own system calls, even if it is linked with the C library.
    if of_kind(PT_INTERP).next().is_none() || of_kind(PT_NOTE).any(|it| has_note_of_go(file, it)) {
        return Some(false);
    }
    let tags = file.read::<2048>(of_kind(PT_DYNAMIC).next()?.offset)?;
    let value = |tag| {
        let all = tags.as_chunks::<16>().0.iter();
        let mut all = all.take_while(|it| field(*it, 0, 8) != 0);
        all.find(|it| field(*it, 0, 8) == tag)
            .map(|it| field(it, 8, 8))
    };
    let name = value(DT_STRTAB)?.wrapping_add(value(DT_NEEDED)?);
    let place = |it: &Segment| name.wrapping_sub(it.address);
    let around = of_kind(PT_LOAD).find(|it| place(it) < it.bytes)?;
    let first = file.read::<16>(around.offset.wrapping_add(place(&around)))?;
    // AddressSanitizer ends a process in which it is not the first library.
    Some(!first.starts_with(b"libasan") && !first.starts_with(b"libclang_rt"))
}

fn has_note_of_go(file: &File, notes: Segment) -> bool {
    let all = file.read::<512>(notes.offset).unwrap_or([0; 512]);
    let words = all.as_chunks::<4>().0.iter().take(notes.bytes as usize / 4);
    // The type of its build id, and the name of its owner.
    let mut pairs = words.clone().zip(words.skip(1));
    pairs.any(|it| it == (&[4, 0, 0, 0], b"Go\0\0"))
}
