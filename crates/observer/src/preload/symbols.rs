//! Finds the functions of the loaded objects, by their tables of GNU hashes: <https://flapenguin.me/elf-dt-gnu-hash>.
//!
//! `dlsym` is in a library of its own before glibc 2.34, which an image may lack. It also discards the last error of the program.

use core::ffi::c_int;

use super::text::bytes;

const PT_DYNAMIC: u32 = 2;
const DT_STRTAB: usize = 5;
const DT_SYMTAB: usize = 6;
const DT_GNU_HASH: usize = 0x6fff_fef5;
const DT_VERSYM: usize = 0x6fff_fff0;
/// Marks a version that only old programs get.
const HIDDEN: u16 = 0x8000;

/// The start of `dl_phdr_info`.
#[repr(C)]
pub(super) struct Object {
    base: usize,
    pub(super) name: usize,
    segments: *const Segment,
    count: u16,
}

/// `Elf64_Phdr`.
#[repr(C)]
struct Segment {
    kind: u32,
    offset: usize,
    address: usize,
    rest: [usize; 4],
}

/// `Elf64_Sym`.
#[repr(C)]
struct Symbol {
    name: u32,
    kind: u16,
    section: u16,
    value: usize,
    size: usize,
}

type Visitor<'v> = &'v mut dyn FnMut(&Object) -> bool;

unsafe extern "C" {
    fn dl_iterate_phdr(
        visit: unsafe extern "C" fn(&Object, usize, usize) -> c_int,
        data: usize,
    ) -> c_int;
}

/// Visits the program and its libraries in the order of the loader, until `visit` returns true.
pub(super) unsafe fn each_object(mut visit: Visitor<'_>) {
    unsafe extern "C" fn call(object: &Object, _: usize, visit: usize) -> c_int {
        (*(visit as *mut Visitor<'_>))(object).into()
    }
    dl_iterate_phdr(call, &raw mut visit as usize);
}

impl Object {
    unsafe fn segments(&self) -> &[Segment] {
        core::slice::from_raw_parts(self.segments, self.count.into())
    }

    /// Returns whether it is this library.
    pub(super) unsafe fn is_own(&self) -> bool {
        let own = (each_object as *const () as usize).wrapping_sub(self.base);
        let has_own = |it: &Segment| own.wrapping_sub(it.address) < it.rest[2];
        self.segments().iter().any(has_own)
    }

    unsafe fn table<T>(&self, tag: usize) -> Option<*const T> {
        let dynamic = self.segments().iter().find(|it| it.kind == PT_DYNAMIC)?;
        let first = self.base.wrapping_add(dynamic.address) as *const [usize; 2];
        let mut entries = (0..).map(|at| *first.add(at)).take_while(|it| it[0] != 0);
        let [_, address] = entries.find(|it| it[0] == tag)?;
        // glibc adds the base to these entries, and musl does not.
        Some(if address < self.base {
            self.base + address
        } else {
            address
        } as _)
    }

    /// Returns the address of a function that it defines.
    pub(super) unsafe fn find(&self, name: &str) -> Option<usize> {
        let hash = name.bytes().fold(5381_u32, |hash, it| {
            hash.wrapping_mul(33).wrapping_add(it.into())
        });
        let header = self.table::<[u32; 4]>(DT_GNU_HASH)?;
        let [buckets, first, words, _] = (*header).map(|it| it as usize);
        let starts = header.add(1).cast::<usize>().add(words).cast::<u32>();
        let start = *starts.add((hash as usize).checked_rem(buckets)?) as usize;
        let (chain, mut found) = (starts.add(buckets).add(start.checked_sub(first)?), None);
        for at in (0..).take_while(|at| start != 0 && (*at == 0 || *chain.add(at - 1) & 1 == 0)) {
            if *chain.add(at) | 1 != hash | 1 {
                continue;
            }
            let symbol = &*self.table::<Symbol>(DT_SYMTAB)?.add(start + at);
            let own = bytes(self.table::<u8>(DT_STRTAB)? as usize + symbol.name as usize);
            let is_old = self
                .table::<u16>(DT_VERSYM)
                .is_some_and(|it| *it.add(start + at) & HIDDEN != 0);
            if symbol.section != 0 && own == name.as_bytes() && !(is_old && found.is_some()) {
                found = Some(self.base + symbol.value);
            }
        }
        found
    }
}

/// Returns the first definition of a function. With `is_next`, only the objects after this library count.
pub(super) unsafe fn find(name: &str, is_next: bool) -> Option<usize> {
    let (mut found, mut counts) = (None, !is_next);
    each_object(&mut |object| {
        found = if counts { object.find(name) } else { None };
        counts = counts || object.is_own();
        found.is_some()
    });
    found
}
