//! Delays the syncs of a coordinator, as a slow or stalled disk does. This needs no root and no change of the program.
//!
//! A seccomp filter passes each `fsync` and `fdatasync` to a thread of the harness, which lets it continue after the delay:
//! <https://man7.org/linux/man-pages/man2/seccomp_unotify.2.html>. It needs Linux 5.8, which reports the end of the process.

use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::{errno::Errno, libc};
use tokio::time::Instant;

/// The delay of one coordinator, in milliseconds. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct SyncDelay(Arc<AtomicU64>);

impl SyncDelay {
    pub(crate) fn is_possible() -> bool {
        std::thread::spawn(install_filter)
            .join()
            .is_ok_and(|it| it.is_ok())
    }

    /// Also applies to syncs that wait already.
    pub(super) fn set(&self, delay: Duration) {
        self.0.store(
            u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
    }

    /// Delays the syncs of the process that `spawn` starts.
    pub(super) fn around<T: Send>(&self, spawn: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let runtime = tokio::runtime::Handle::current();
        // A filter belongs to one thread, and to the processes that this thread starts.
        let filtered = || {
            let _inside = runtime.enter();
            anyhow::Ok((
                install_filter().context("cannot install a seccomp filter")?,
                spawn()?,
            ))
        };
        let started = std::thread::scope(|scope| scope.spawn(filtered).join());
        let (listener, process) =
            started.map_err(|_| anyhow!("cannot start a coordinator: a thread panicked"))??;
        let delay = self.clone();
        std::thread::spawn(move || delay.serve(&listener));
        Ok(process)
    }

    /// Returns when the process has ended.
    fn serve(&self, listener: &OwnedFd) {
        let mut waiting: Vec<(u64, Instant)> = Vec::new();
        loop {
            let mut files = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
            let _ = poll(
                &mut files,
                if waiting.is_empty() {
                    PollTimeout::NONE
                } else {
                    20_u8.into()
                },
            );
            match files[0].revents().unwrap_or(PollFlags::empty()) {
                events if events.contains(PollFlags::POLLHUP) => return,
                events if events.contains(PollFlags::POLLIN) => {
                    waiting.extend(receive(listener).map(|id| (id, Instant::now())))
                }
                _ => {}
            }
            let delay = Duration::from_millis(self.0.load(Ordering::Relaxed));
            for (id, _) in waiting.extract_if(.., |(_, since)| since.elapsed() >= delay) {
                let_continue(listener, id);
            }
        }
    }
}

#[allow(unsafe_code)]
fn install_filter() -> nix::Result<OwnedFd> {
    let line = |code: u32, jt, k| libc::sock_filter {
        code: code as u16,
        jt,
        jf: 0,
        k,
    };
    let jump_if = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
    let mut lines = [
        // The number of the system call is the first field of `seccomp_data`.
        line(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        line(jump_if, 2, libc::SYS_fsync as u32),
        line(jump_if, 1, libc::SYS_fdatasync as u32),
        line(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ALLOW),
        line(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_USER_NOTIF),
    ];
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

/// Returns the id of a waiting sync. `None`: its thread was interrupted.
#[allow(unsafe_code)]
fn receive(listener: &OwnedFd) -> Option<u64> {
    // SAFETY: zeros are valid for this structure of C, and the request fills exactly one such structure.
    unsafe {
        let mut call: libc::seccomp_notif = std::mem::zeroed();
        (libc::ioctl(
            listener.as_raw_fd(),
            libc::SECCOMP_IOCTL_NOTIF_RECV,
            &raw mut call,
        ) == 0)
            .then_some(call.id)
    }
}

#[allow(unsafe_code)]
fn let_continue(listener: &OwnedFd, id: u64) {
    let mut answer = libc::seccomp_notif_resp {
        id,
        val: 0,
        error: 0,
        flags: libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
    };
    // SAFETY: the request takes exactly one such structure. It fails without harm if the thread has ended.
    unsafe {
        libc::ioctl(
            listener.as_raw_fd(),
            libc::SECCOMP_IOCTL_NOTIF_SEND,
            &raw mut answer,
        )
    };
}
