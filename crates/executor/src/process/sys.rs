//! System calls for starting and waiting for processes. This is the only file of this crate with `unsafe` code.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::Write;
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, sigprocmask};
use nix::unistd::{ForkResult, Pid, Uid, dup2_stderr, fork, getpid, getppid, setsid};

/// Configures a command to start in a new session, and to be killed when this program dies.
///
/// The kernel kills the process when the *thread* that started it ends (`PR_SET_PDEATHSIG`,
/// <https://man7.org/linux/man-pages/man2/PR_SET_PDEATHSIG.2const.html>). So `spawn` must be called on a thread that
/// lives as long as this program.
///
/// `cgroup` is the list of processes of a cgroup. The process joins this cgroup before it starts.
#[allow(unsafe_code)]
pub fn use_new_session(command: &mut Command, cgroup: Option<File>) {
    let parent = getpid();
    let prepare = move || {
        if let Some(mut cgroup) = cgroup.as_ref() {
            cgroup.write_all(b"0")?;
        }
        setsid()?;
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the previous line. The kernel does not send a signal then.
        if getppid() != parent {
            return Err(std::io::Error::from_raw_os_error(nix::libc::ESRCH));
        }
        sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)?;
        Ok(())
    };
    // SAFETY: between fork and exec, `prepare` only makes system calls with existing memory. It takes no lock and
    // allocates nothing.
    unsafe {
        command.pre_exec(prepare);
    }
}

/// Lets a command write its errors to its standard output.
#[allow(unsafe_code)]
pub fn join_pipes(command: &mut Command) {
    // SAFETY: this is one system call, and the child has the descriptor 1 at this time.
    unsafe {
        command.pre_exec(|| Ok(dup2_stderr(BorrowedFd::borrow_raw(1))?));
    }
}

/// Returns whether [`protect_folders`] works. Root needs the right to create a mount namespace.
pub fn can_protect_folders() -> bool {
    static CAN: LazyLock<bool> = LazyLock::new(|| {
        let try_out = || mount_read_only(&[c"/etc".to_owned()]).is_ok();
        // The namespace ends with the thread.
        !Uid::effective().is_root() || std::thread::spawn(try_out).join().unwrap_or(false)
    });
    *CAN
}

/// Keeps a command from writing to folders without write permissions. These do not stop root, so root gets read-only
/// mounts: <https://man7.org/linux/man-pages/man7/mount_namespaces.7.html>.
#[allow(unsafe_code)]
pub fn protect_folders(command: &mut Command, folders: &[PathBuf]) -> std::io::Result<()> {
    if folders.is_empty() || !Uid::effective().is_root() {
        return Ok(());
    }
    let folders = folders
        .iter()
        .map(|it| CString::new(it.as_os_str().as_bytes()));
    let folders = folders.collect::<Result<Vec<_>, _>>()?;
    // SAFETY: between fork and exec, this only makes system calls with existing memory.
    unsafe {
        command.pre_exec(move || Ok(mount_read_only(&folders)?));
    }
    Ok(())
}

/// Moves this thread to a new mount namespace, which still gets the later mounts of the machine.
fn mount_read_only(folders: &[CString]) -> nix::Result<()> {
    const NONE: Option<&CStr> = None;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, c"/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    for folder in folders.iter().map(CString::as_c_str) {
        mount(Some(folder), folder, NONE, MsFlags::MS_BIND, NONE)?;
        mount(
            NONE,
            folder,
            NONE,
            MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY,
            NONE,
        )?;
    }
    Ok(())
}

/// Waits for a child that has ended. Returns the largest resident memory of one process, in bytes: the child or a
/// process that it waited for.
#[allow(unsafe_code)]
pub(super) fn wait_for_dead(pid: i32) -> Option<u64> {
    let mut status = 0;
    let mut usage = MaybeUninit::<nix::libc::rusage>::zeroed();
    // SAFETY: both pointers refer to valid memory of the right type. The kernel writes to it.
    let waited =
        unsafe { nix::libc::wait4(pid, &raw mut status, nix::libc::WNOHANG, usage.as_mut_ptr()) };
    if waited != pid {
        tracing::warn!(pid, "cannot wait for an ended process");
        return None;
    }
    // SAFETY: the memory was initialized with zeros, which are valid for this type.
    let usage = unsafe { usage.assume_init() };
    Some(u64::try_from(usage.ru_maxrss).ok()? << 10)
}

/// Forks this process, which must have only one thread. Returns `None` in the child.
#[allow(unsafe_code)]
pub(super) fn fork_single_threaded() -> nix::Result<Option<Pid>> {
    debug_assert_eq!(
        std::fs::read_dir("/proc/self/task").map_or(1, Iterator::count),
        1
    );
    // SAFETY: no other thread can hold a lock, so the child may run any code.
    Ok(match unsafe { fork() }? {
        ForkResult::Parent { child } => Some(child),
        ForkResult::Child => None,
    })
}
