//! The functions of the C library, and the macro that replaces them.

use core::ffi::{c_char, c_int};
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::symbols;

/// On both processors, up to six numbers and pointers are passed in registers, also to a variadic function.
type Function = unsafe extern "C" fn(usize, usize, usize, usize, usize, usize) -> usize;

// glibc and musl have all of these.
unsafe extern "C" {
    pub(super) static mut environ: *mut *mut c_char;
    pub(super) fn abort() -> !;
    pub(super) fn getauxval(kind: usize) -> usize;
    safe fn __errno_location() -> *mut c_int;
}

const ENOSYS: c_int = 38;

pub(super) unsafe fn errno() -> c_int {
    *__errno_location()
}

pub(super) unsafe fn set_errno(number: c_int) {
    *__errno_location() = number;
}

/// Calls the function at an address.
pub(super) unsafe fn call<const N: usize>(address: usize, given: [usize; N]) -> usize {
    let [a, b, c, d, e, f] = core::array::from_fn(|at| given.get(at).copied().unwrap_or(0));
    core::mem::transmute::<usize, Function>(address)(a, b, c, d, e, f)
}

unsafe extern "C" fn missing() -> isize {
    set_errno(ENOSYS);
    -1
}

/// The definition of a function that a hook hides.
pub(super) struct Next {
    name: &'static str,
    address: AtomicUsize,
}

impl Next {
    pub(super) const fn new(name: &'static str) -> Self {
        let address = AtomicUsize::new(0);
        Self { name, address }
    }

    /// The constructor of another library can call a hook before ours has run.
    pub(super) unsafe fn address(&self) -> usize {
        if self.address.load(Relaxed) == 0 {
            let found = symbols::find(self.name, true);
            self.address
                .store(found.unwrap_or(missing as *const () as usize), Relaxed);
        }
        self.address.load(Relaxed)
    }
}

/// Defines exported functions, and `ALL` with their [`Next`]. In a body, the name between the bars calls the hidden function.
macro_rules! hooks {
    ($($($name:ident)|+: $arguments:tt = |$next:ident| $body:expr;)*) => {
        $($(hooks!(@one $name $arguments $next $body);)+)*
        pub(super) static ALL: &[&$crate::preload::next::Next] = &[$($(&$name::NEXT,)+)*];
    };
    (@one $name:ident ($($argument:ident),*) $next:ident $body:expr) => {
        mod $name {
            use $crate::preload::next::Next;
            pub(super) static NEXT: Next = Next::new(stringify!($name));
        }

        #[cfg_attr(preload, unsafe(no_mangle))]
        unsafe extern "C" fn $name($($argument: usize),*) -> usize {
            type Own = unsafe extern "C" fn($(hooks!(@number $argument)),*) -> usize;
            #[allow(unused_variables)]
            let $next = || core::mem::transmute::<usize, Own>($name::NEXT.address())($($argument),*);
            $body
        }
    };
    (@number $argument:ident) => { usize };
}
