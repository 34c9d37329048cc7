//! System calls for starting and waiting for processes. This is the only file of this crate with `unsafe` code.

use std::ffi::{CStr, CString, c_char};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::LazyLock;

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, clone, unshare};
use nix::sys::prctl;
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::waitpid;
use nix::unistd::{
    ForkResult, Pid, Uid, chdir, dup2_stderr, dup2_stdin, dup2_stdout, fork, getpid, getppid,
    setsid, write,
};

/// The stack of a new process until its `exec`, without the room for its arguments.
const STACK_BYTES: usize = 64 << 10;

/// Everything that a new process needs, because it cannot allocate memory.
pub(super) struct Launch<'a> {
    /// The first one that exists is started.
    pub(super) files: Vec<CString>,
    pub(super) argv: Vec<CString>,
    /// Each is `NAME=value`.
    pub(super) env: Vec<CString>,
    pub(super) directory: CString,
    pub(super) umask: Option<Mode>,
    /// For stdin, stdout and stderr.
    pub(super) streams: [BorrowedFd<'a>; 3],
    /// The list of threads of a cgroup, which the process joins.
    pub(super) cgroup: Option<BorrowedFd<'a>>,
    /// These folders get read-only mounts, because missing permissions do not stop root:
    /// <https://man7.org/linux/man-pages/man7/mount_namespaces.7.html>.
    pub(super) read_only: Vec<CString>,
}

impl Launch<'_> {
    /// Starts the process in a new session, and returns its pid. Like `posix_spawn`, this does not copy the memory of the
    /// executor: `CLONE_VFORK` in <https://man7.org/linux/man-pages/man2/clone.2.html>.
    ///
    /// The kernel kills the process when the *thread* that started it ends (`PR_SET_PDEATHSIG`,
    /// <https://man7.org/linux/man-pages/man2/PR_SET_PDEATHSIG.2const.html>). So this must be called on a thread that
    /// lives as long as this program.
    #[allow(unsafe_code)]
    pub(super) fn spawn(&self) -> std::io::Result<i32> {
        let [argv, env] = [&self.argv, &self.env].map(|texts| {
            let pointers = texts.iter().map(|it| it.as_ptr());
            pointers.chain([std::ptr::null()]).collect::<Vec<_>>()
        });
        let (parent, mut failure) = (getpid(), None);
        let mut stack = vec![0; STACK_BYTES + size_of_val(&*argv)];
        let run = Box::new(|| {
            failure = self.exec(parent, &argv, &env).err();
            1
        });
        // A signal handler of the executor must not run in the new process.
        let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK;
        // SAFETY: this thread waits until the process has called exec or has ended. Until then, the process only makes
        // system calls with existing memory. It takes no lock and allocates nothing.
        let started = unsafe { clone(run, &mut stack, flags, Some(libc::SIGCHLD)) };
        mask.thread_set_mask()?;
        let pid = started?;
        if let Some(error) = failure {
            let _ = waitpid(pid, None);
            return Err(error.into());
        }
        Ok(pid.as_raw())
    }

    #[allow(unsafe_code)]
    fn exec(&self, parent: Pid, argv: &[*const c_char], env: &[*const c_char]) -> nix::Result<!> {
        dup2_stdin(self.streams[0])?;
        dup2_stdout(self.streams[1])?;
        dup2_stderr(self.streams[2])?;
        chdir(&*self.directory)?;
        self.umask.map(umask);
        if !self.read_only.is_empty() {
            mount_read_only(&self.read_only)?;
        }
        if let Some(cgroup) = self.cgroup {
            write(cgroup, b"0")?;
        }
        setsid()?;
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the previous line. The kernel does not send a signal then.
        if getppid() != parent {
            return Err(Errno::ESRCH);
        }
        for handled in [
            Signal::SIGCHLD,
            Signal::SIGINT,
            Signal::SIGPIPE,
            Signal::SIGTERM,
        ] {
            // SAFETY: the default action runs no code. The new process has its own table of handlers.
            unsafe { signal(handled, SigHandler::SigDfl) }?;
        }
        SigSet::empty().thread_set_mask()?;
        let mut failure = Errno::ENOENT;
        for file in &self.files {
            // SAFETY: both lists end with a null pointer, and their texts belong to `self`. Unlike `execve`, this also
            // starts a script without `#!`.
            unsafe { libc::execvpe(file.as_ptr(), argv.as_ptr(), env.as_ptr()) };
            if !matches!(Errno::last(), Errno::ENOENT | Errno::ENOTDIR) {
                failure = Errno::last();
            }
        }
        Err(failure)
    }
}

/// Returns whether steps can get read-only folders. Root needs the right to create a mount namespace.
pub fn can_protect_folders() -> bool {
    static CAN: LazyLock<bool> = LazyLock::new(|| {
        let try_out = || mount_read_only(&[c"/etc".to_owned()]).is_ok();
        // The namespace ends with the thread.
        !Uid::effective().is_root() || std::thread::spawn(try_out).join().unwrap_or(false)
    });
    *CAN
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

/// Sends bytes with up to eight open files: `SCM_RIGHTS` in <https://man7.org/linux/man-pages/man7/unix.7.html>. Returns how
/// many bytes the socket has taken.
#[allow(unsafe_code)]
pub fn send_files(
    socket: BorrowedFd<'_>,
    bytes: &[u8],
    files: &[BorrowedFd<'_>],
) -> std::io::Result<usize> {
    #[repr(C)]
    struct Control {
        header: libc::cmsghdr,
        files: [RawFd; 8],
    }
    // SAFETY: both are structures of C, for which zeros are valid.
    let (mut message, mut control): (libc::msghdr, Control) = unsafe { std::mem::zeroed() };
    let mut part = libc::iovec {
        iov_base: bytes.as_ptr().cast_mut().cast(),
        iov_len: bytes.len(),
    };
    (message.msg_iov, message.msg_iovlen) = (&raw mut part, 1);
    if !files.is_empty() {
        let numbers = control.files.get_mut(..files.len());
        let numbers = numbers.ok_or(std::io::ErrorKind::InvalidInput)?;
        for (number, file) in numbers.iter_mut().zip(files) {
            *number = file.as_raw_fd();
        }
        let length = std::mem::offset_of!(Control, files) + size_of_val(numbers);
        control.header.cmsg_len = length as _;
        control.header.cmsg_level = libc::SOL_SOCKET;
        control.header.cmsg_type = libc::SCM_RIGHTS;
        message.msg_control = (&raw mut control).cast();
        message.msg_controllen = length as _;
    }
    // SAFETY: the message points to memory that lives until the end of this call, which only reads it.
    let sent = unsafe { libc::sendmsg(socket.as_raw_fd(), &raw const message, libc::MSG_NOSIGNAL) };
    usize::try_from(sent).map_err(|_| std::io::Error::last_os_error())
}

/// Waits for a child that has ended. Returns the largest resident memory of one process, in bytes: the child or a
/// process that it waited for.
#[allow(unsafe_code)]
pub(super) fn wait_for_dead(pid: i32) -> Option<u64> {
    let mut status = 0;
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: both pointers refer to valid memory of the right type. The kernel writes to it.
    let waited = unsafe { libc::wait4(pid, &raw mut status, libc::WNOHANG, usage.as_mut_ptr()) };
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
