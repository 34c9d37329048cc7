//! The code that runs in the processes of a step. Imports point down this list:
//!
//! * [`files`], [`starts`]: the replaced functions.
//! * [`variables`]: the variables that shells and tools read. [`script`] finds those in the text of a shell.
//! * [`python`]: tells the listings of an import from those of the program.
//! * [`uses`]: chooses the entries for the use of a path. [`known`] leaves out repeated ones.
//! * [`log`]: the file, and the variables that name it.
//! * [`next`]: the functions of the C library, which [`symbols`] finds. [`text`]: paths without an allocator.

#![expect(
    unsafe_op_in_unsafe_fn,
    reason = "each hook passes on the arguments of a C function, which its caller has made valid"
)]

#[macro_use]
mod next;
mod files;
mod known;
mod log;
mod python;
mod script;
mod starts;
mod symbols;
mod text;
mod uses;
mod variables;

use crate::entry;

#[cfg(preload)]
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    // SAFETY: It has no arguments.
    unsafe { next::abort() }
}

#[cfg_attr(preload, used, unsafe(link_section = ".init_array"))]
static START: unsafe extern "C" fn() = start;

unsafe extern "C" fn start() {
    const AT_EXECFN: usize = 31;
    // Later, the search could wait for a lock of the loader, also in a fork.
    let hooks = files::ALL.iter().chain(starts::ALL).chain(variables::ALL);
    hooks.for_each(|it| _ = it.address());
    python::find();
    if log::is_open() {
        let kind = if variables::start() {
            entry::REPORTING
        } else {
            entry::STARTED
        };
        uses::program(kind, next::getauxval(AT_EXECFN));
        // The loader has opened these files without the C library.
        symbols::each_object(&mut |it| {
            if text::bytes(it.name).contains(&b'/') && !it.is_own() {
                uses::note(entry::READ, crate::sys::AT_FDCWD, it.name);
            }
            false
        });
    }
}
