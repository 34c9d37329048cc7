//! Reports the variables that shells and the basic tools of the system read. Any other program may read all of them unseen.

use core::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::text::{MAX_PATH, Text, bytes, folder_of};
use super::{log, next, script, uses};
use crate::entry;
use crate::sys::{self, File, Status, number};

/// These read variables only with `getenv`. `awk`, `make`, `perl` and R can list them without a call.
const TOOLS: &str = "basename cat chmod cmp cp curl cut date diff dirname du echo expr false find flock grep gzip head ln ls \
    md5sum mkdir mktemp mv nice nohup nproc paste printf pwd readlink realpath rm rmdir sed seq sha256sum shuf sleep sort \
    split stat tail tar tee test timeout touch tr true uniq unzip wc wget xargs";
/// A shell with a longer text may read any variable.
const MAX_TEXT: usize = 64 << 10;

static IS_SHELL: AtomicBool = AtomicBool::new(false);
static IS_TOOL: AtomicBool = AtomicBool::new(false);

hooks! {
    getenv | secure_getenv: (name) = |next| {
        if IS_TOOL.load(Relaxed) {
            uses::variable(bytes(name));
        }
        next()
    };
}

/// Returns whether this process reports its variables.
pub(super) unsafe fn start() -> bool {
    let mut path = Text::<MAX_PATH>::new();
    // Unlike the name in its arguments, this tells BusyBox and the user's own programs from the tools.
    let Some(path) = path.read_link(c"/proc/self/exe") else {
        return false;
    };
    let folder = folder_of(path);
    let reports = matches!(folder, b"/bin" | b"/usr/bin")
        && match &path[folder.len() + 1..] {
            b"bash" | b"dash" => start_shell(),
            b"env" => with_arguments(|it| script::env_starts_program(it)),
            name => script::is_among(name, TOOLS),
        };
    IS_TOOL.store(reports && !IS_SHELL.load(Relaxed), Relaxed);
    reports
}

unsafe fn start_shell() -> bool {
    let mut all = log::places(next::environ as usize);
    // Bash gets the texts of exported functions in such variables.
    let has_functions = all.any(|it| bytes(*it).starts_with(b"BASH_FUNC_"));
    let is_known =
        !has_functions && with_arguments(|it| script::is_given_commands(it) && report(it));
    IS_SHELL.store(is_known, Relaxed);
    is_known
}

unsafe fn with_arguments(check: impl FnOnce(&mut [u8]) -> bool) -> bool {
    File::open(c"/proc/self/cmdline", 0).is_some_and(|it| with_content(it.0, check))
}

/// Returns false if the content is too long.
#[inline(never)]
unsafe fn with_content(descriptor: usize, check: impl FnOnce(&mut [u8]) -> bool) -> bool {
    let mut text = Text::<MAX_TEXT>::new();
    let read = |to, room| sys::call(number::PREAD, [descriptor, to, room, 0]);
    text.fill(read).is_some_and(check)
}

unsafe fn report(text: &mut [u8]) -> bool {
    script::find_variables(text, |name| uses::variable(name))
}

/// Must be called for each file that the process has opened for reading. A shell may run it.
pub(super) unsafe fn opened(descriptor: usize, path: &[u8]) {
    let is_plain = || {
        let is_file = Status::of(descriptor, c"").is_some_and(|it| it.is_file());
        is_file && with_content(descriptor, |it| report(it))
    };
    // As in `/proc/self`.
    let is_list = path.ends_with(b"environ");
    if is_list || (IS_SHELL.load(Relaxed) && path != b"/dev/null" && !is_plain()) {
        uses::variable(entry::ALL);
    }
}
