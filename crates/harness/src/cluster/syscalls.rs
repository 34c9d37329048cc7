//! Holds some system calls of a process and its children, until the harness lets them continue. This needs no root.
//!
//! A seccomp filter passes each of them to a listener: <https://man7.org/linux/man-pages/man2/seccomp_unotify.2.html>. It needs
//! Linux 5.8, which reports the end of the processes.

use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

use anyhow::{Context, Result, anyhow};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::{errno::Errno, libc};

pub(super) struct Listener(OwnedFd);

pub(super) enum Next {
    Call(libc::seccomp_notif),
    Nothing,
    /// All processes have ended.
    Ended,
}

pub(super) fn is_possible() -> bool {
    let filtered = std::thread::spawn(|| install_filter(&[libc::SYS_fsync]));
    filtered.join().is_ok_and(|it| it.is_ok())
}

/// Passes these calls of the process that `spawn` starts to `serve`, which gets a thread.
pub(super) fn intercept<T: Send>(
    calls: &[libc::c_long],
    spawn: impl FnOnce() -> Result<T> + Send,
    serve: impl FnOnce(Listener) + Send + 'static,
) -> Result<T> {
    let runtime = tokio::runtime::Handle::current();
    // The start of a process makes such calls too. A thread that this one started would have the filter.
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || receiver.recv().map(serve));
    // A filter belongs to one thread, and to the processes that this thread starts.
    let filtered = || {
        let _inside = runtime.enter();
        let listener = install_filter(calls).context("cannot install a seccomp filter")?;
        let _ = sender.send(Listener(listener));
        spawn()
    };
    let started = std::thread::scope(|scope| scope.spawn(filtered).join());
    started.map_err(|_| anyhow!("cannot start a process: a thread panicked"))?
}

#[allow(unsafe_code)]
fn install_filter(calls: &[libc::c_long]) -> nix::Result<OwnedFd> {
    let line = |code: u32, jt, k| libc::sock_filter {
        code: code as u16,
        jt,
        jf: 0,
        k,
    };
    let jump_if = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
    // The number of the system call is the first field of `seccomp_data`.
    let mut lines = vec![line(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0)];
    let jumps = (1..=calls.len() as u8).rev().zip(calls);
    lines.extend(jumps.map(|(distance, call)| line(jump_if, distance, *call as u32)));
    lines.push(line(
        libc::BPF_RET | libc::BPF_K,
        0,
        libc::SECCOMP_RET_ALLOW,
    ));
    lines.push(line(
        libc::BPF_RET | libc::BPF_K,
        0,
        libc::SECCOMP_RET_USER_NOTIF,
    ));
    let program = libc::sock_fprog {
        len: lines.len() as u16,
        filter: lines.as_mut_ptr(),
    };
    nix::sys::prctl::set_no_new_privs()?;
    let (mode, flags) = (
        libc::SECCOMP_SET_MODE_FILTER,
        libc::SECCOMP_FILTER_FLAG_NEW_LISTENER,
    );
    // SAFETY: the kernel copies the program, which lives until the end of the call.
    let file = Errno::result(unsafe {
        libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program)
    })?;
    // SAFETY: the call has returned a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(file as RawFd) })
}

impl Listener {
    pub(super) fn next(&self, within: PollTimeout) -> Next {
        let mut files = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
        let _ = poll(&mut files, within);
        match files[0].revents().unwrap_or(PollFlags::empty()) {
            events if events.contains(PollFlags::POLLHUP) => Next::Ended,
            events if events.contains(PollFlags::POLLIN) => {
                self.receive().map_or(Next::Nothing, Next::Call)
            }
            _ => Next::Nothing,
        }
    }

    /// `None`: the thread of the call was interrupted.
    #[allow(unsafe_code)]
    fn receive(&self) -> Option<libc::seccomp_notif> {
        // SAFETY: zeros are valid for this structure of C, and the request fills exactly one such structure.
        unsafe {
            let mut call: libc::seccomp_notif = std::mem::zeroed();
            (libc::ioctl(
                self.0.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_RECV,
                &raw mut call,
            ) == 0)
                .then_some(call)
        }
    }

    #[allow(unsafe_code)]
    pub(super) fn let_continue(&self, id: u64) {
        let mut answer = libc::seccomp_notif_resp {
            id,
            val: 0,
            error: 0,
            flags: libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        };
        // SAFETY: the request takes exactly one such structure. It fails without harm if the thread has ended.
        unsafe {
            libc::ioctl(
                self.0.as_raw_fd(),
                libc::SECCOMP_IOCTL_NOTIF_SEND,
                &raw mut answer,
            )
        };
    }
}
