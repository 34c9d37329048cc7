//! Adds the Python package to the library `meson_executor`. After an edit of the package, only this file is compiled again.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> anyhow::Result<std::process::ExitCode> {
    meson_executor::start::main(meson_embed::sdk!())
}
