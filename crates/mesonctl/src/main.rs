//! Adds the Python package to the library `mesonctl`. After an edit of the package, only this file is compiled again.

#[global_allocator]
static ALLOCATOR: meson_dsl::LimitedAllocator = meson_dsl::LimitedAllocator;

fn main() -> std::process::ExitCode {
    mesonctl::main(meson_embed::sdk!())
}
