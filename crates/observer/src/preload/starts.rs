//! The functions that start a program. They pass the library on if it can enter that program.

use core::ffi::{CStr, VaList};

use super::log::{self, places, variable};
use super::next;
use super::text::{MAX_PATH, Text, bytes};
use super::uses;
use crate::entry::{FOUND, MISSED, READ, UNSEEN};
use crate::program::can_enter;
use crate::sys::{self, AT_FDCWD, Status, number};
use crate::{LOG, PRELOAD};

/// Most environments fit into the first size. A thread may have no stack for the second one.
const FEW_VARIABLES: usize = 500;
const MAX_VARIABLES: usize = 20_000;
const MAX_ARGUMENTS: usize = 1_024;
/// `MAX_ARG_STRLEN` in execve(2).
const MAX_COMMAND: usize = 128 << 10;
const E2BIG: i32 = 7;

hooks! {
    execve: (path, arguments, env) = |next| execve_with(path, arguments, env);
    execv: (path, arguments) = |next| execve_with(path, arguments, next::environ as _);
    execvpe: (name, arguments, env) = |next| execvpe_with(name, arguments, env);
    execvp: (name, arguments) = |next| execvpe_with(name, arguments, next::environ as _);
    fexecve: (descriptor, arguments, env) = |next| {
        let mut path = Text::<MAX_PATH>::new();
        path.resolve(descriptor, b"");
        start(pointer(path.terminated()), env, |env| call(&fexecve::NEXT, [descriptor, arguments, env]))
    };
    execveat: (at, name, arguments, env, flags) = |next| {
        let mut path = Text::<MAX_PATH>::new();
        path.resolve(at, bytes(name));
        start(pointer(path.terminated()), env, |env| call(&execveat::NEXT, [at, name, arguments, env, flags]))
    };
    posix_spawn: (pid, path, a, b, arguments, env) = |next| {
        spawned(path, start(path, env, |env| call(&posix_spawn::NEXT, [pid, path, a, b, arguments, env])))
    };
    posix_spawnp: (pid, name, a, b, arguments, env) = |next| {
        let mut path = Text::new();
        let path = search(name, &mut path);
        spawned(path, start(path, env, |env| call(&posix_spawnp::NEXT, [pid, name, a, b, arguments, env])))
    };
    system: (command) = |next| in_shell(command, |it| call(&system::NEXT, [it]));
    popen: (command, mode) = |next| in_shell(command, |it| call(&popen::NEXT, [it, mode]));
}

#[cfg_attr(preload, unsafe(no_mangle))]
unsafe extern "C" fn execl(path: usize, first: usize, rest: ...) -> usize {
    listed(first, rest, |all, _| {
        execve_with(path, all, next::environ as _)
    })
}

#[cfg_attr(preload, unsafe(no_mangle))]
unsafe extern "C" fn execle(path: usize, first: usize, rest: ...) -> usize {
    listed(first, rest, |all, mut rest| {
        execve_with(path, all, rest.next_arg())
    })
}

#[cfg_attr(preload, unsafe(no_mangle))]
unsafe extern "C" fn execlp(name: usize, first: usize, rest: ...) -> usize {
    listed(first, rest, |all, _| {
        execvpe_with(name, all, next::environ as _)
    })
}

/// Passes the arguments up to a null pointer as a list, and then the others.
unsafe fn listed(
    first: usize,
    mut rest: VaList<'_>,
    run: impl FnOnce(usize, VaList<'_>) -> usize,
) -> usize {
    let (mut all, mut last) = ([first; MAX_ARGUMENTS], first);
    for place in all.iter_mut().skip(1) {
        if last != 0 {
            last = rest.next_arg();
        }
        *place = last;
    }
    if last != 0 {
        next::set_errno(E2BIG);
        return usize::MAX;
    }
    run(all.as_ptr() as usize, rest)
}

unsafe fn call<const N: usize>(function: &next::Next, arguments: [usize; N]) -> usize {
    next::call(function.address(), arguments)
}

fn pointer(text: Option<&CStr>) -> usize {
    text.unwrap_or(c"").as_ptr() as usize
}

/// A call of the exported function would reach another preloaded library, which the C library does not do.
unsafe fn execve_with(path: usize, arguments: usize, env: usize) -> usize {
    start(path, env, |env| call(&execve::NEXT, [path, arguments, env]))
}

unsafe fn execvpe_with(name: usize, arguments: usize, env: usize) -> usize {
    let mut path = Text::new();
    start(search(name, &mut path), env, |env| {
        call(&execvpe::NEXT, [name, arguments, env])
    })
}

unsafe fn is_allowed(path: &CStr, mode: usize) -> bool {
    sys::call(number::FACCESSAT, [AT_FDCWD, path.as_ptr() as usize, mode]).is_some()
}

unsafe fn is_program(path: usize) -> bool {
    let path = CStr::from_ptr(if path == 0 { c"".as_ptr() } else { path as _ });
    is_allowed(path, 1) && Status::of(AT_FDCWD, path).is_some_and(|it| it.is_file())
}

/// Returns the file that `execvp` will start.
unsafe fn search(name: usize, path: &mut Text) -> usize {
    let folders = variable(next::environ as usize, "PATH").map_or(&b"/bin:/usr/bin"[..], |it| it.1);
    let is_name = !bytes(name).contains(&b'/');
    for folder in folders.split(|it| *it == b':').filter(|_| is_name) {
        let folder = if folder.is_empty() { b"." } else { folder };
        let file = path
            .clear()
            .add(folder)
            .and_then(|it| it.add(b"/")?.add(bytes(name))?.terminated());
        if is_program(pointer(file)) {
            return pointer(file);
        }
    }
    name
}

/// The child may have started in another folder, and so have found a program that we have not.
unsafe fn spawned(path: usize, result: usize) -> usize {
    if result as i32 == 0 && log::is_open() && !is_program(path) {
        uses::program(UNSEEN, path);
    }
    result
}

/// After `chroot` or `setuid`, the loader would print an error.
unsafe fn can_pass_on(program: &CStr, env: usize) -> bool {
    let is_nested = variable(env, LOG).is_some();
    !is_nested && is_allowed(log::library(), 4) && is_allowed(log::path(), 6) && can_enter(program)
}

/// Calls `run` with the environment for a program.
unsafe fn start(path: usize, env: usize, run: impl Fn(usize) -> usize) -> usize {
    if !log::is_open() {
        return run(env);
    }
    if !is_program(path) {
        let exists = path != 0 && is_allowed(CStr::from_ptr(path as _), 0);
        // A search through `PATH` tries many of these.
        if !bytes(path).starts_with(b"/") && bytes(path).contains(&b'/') {
            uses::note(if exists { FOUND } else { MISSED }, AT_FDCWD, path);
        }
        return run(env);
    }
    uses::note(READ, AT_FDCWD, path);
    let result = match places(env).count() {
        _ if !can_pass_on(CStr::from_ptr(path as _), env) => None,
        0..FEW_VARIABLES => with_variables::<{ FEW_VARIABLES + 2 }>(env, &run),
        _ => with_variables::<MAX_VARIABLES>(env, &run),
    };
    result.unwrap_or_else(|| {
        uses::program(UNSEEN, path);
        run(env)
    })
}

/// Returns `None` if the variables do not fit.
#[inline(never)]
unsafe fn with_variables<const N: usize>(
    env: usize,
    run: &impl Fn(usize) -> usize,
) -> Option<usize> {
    let (mut text, mut all) = (Text::<MAX_PATH>::new(), [0; N]);
    let given = variable(env, PRELOAD);
    text.add(LOG.as_bytes())?
        .add(b"=")?
        .add(log::path().to_bytes_with_nul())?;
    let second = text.get().len();
    text.add(PRELOAD.as_bytes())?.add(b"=")?;
    if let Some((_, libraries)) = given {
        text.add(libraries)?.add(b":")?;
    }
    let log = text.add(log::library().to_bytes_with_nul())?.get().as_ptr() as usize;
    // The variable of the program keeps its place.
    let is_given = |place| given.is_some_and(|it| it.0 == place);
    let old = places(env).map(|it| if is_given(it) { log + second } else { *it });
    let new = given.is_none().then_some(log + second);
    for (at, it) in old.chain(new).chain([log, 0]).enumerate() {
        *all.get_mut(at)? = it;
    }
    Some(run(all.as_ptr() as usize))
}

/// Calls `run` with a command that adds the variables. Other threads may read `environ`, so that cannot change.
unsafe fn in_shell(command: usize, run: impl FnOnce(usize) -> usize) -> usize {
    const READ_AND_WRITE: usize = 3;
    const PRIVATE_AND_ANONYMOUS: usize = 0x22;
    const SIZE: usize = size_of::<Text<MAX_COMMAND>>();
    if command == 0 || !log::is_open() {
        return run(command);
    }
    let memory = sys::call(
        number::MMAP,
        [
            0,
            SIZE,
            READ_AND_WRITE,
            PRIVATE_AND_ANONYMOUS,
            usize::MAX,
            0,
        ],
    );
    // Zeros are an empty text.
    let text = memory.map(|it| &mut *(it as *mut Text<MAX_COMMAND>));
    let text = text.filter(|_| can_pass_on(c"/bin/sh", next::environ as usize));
    let result = run(text
        .and_then(|it| wrapped(bytes(command), it))
        .unwrap_or_else(|| {
            uses::program(UNSEEN, pointer(Some(c"/bin/sh")));
            command
        }));
    memory.map(|it| sys::call(number::MUNMAP, [it, SIZE]));
    result
}

unsafe fn wrapped(command: &[u8], text: &mut Text<MAX_COMMAND>) -> Option<usize> {
    for (before, quoted) in [
        (
            &b"LD_PRELOAD=${LD_PRELOAD+$LD_PRELOAD:}"[..],
            log::library().to_bytes(),
        ),
        (b" MESON_OBSERVER=", log::path().to_bytes()),
        (b" exec /bin/sh -c -- ", command),
    ] {
        text.add(before)?;
        for (at, part) in quoted.split(|it| *it == b'\'').enumerate() {
            text.add(if at == 0 { b"'" } else { b"\\''" })?
                .add(part)?
                .add(b"'")?;
        }
    }
    Some(text.add(b" sh")?.terminated()?.as_ptr() as usize)
}
