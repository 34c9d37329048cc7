//! Has no code. It depends on everything in the workspace, also on what only tests use.
//!
//! Cargo enables only the features that the selected packages need, and builds a dependency again for each set of them.
//! With this package among the selected ones, that set is always the same:
//! <https://doc.rust-lang.org/cargo/reference/resolver.html#feature-unification>
