//! Adds the Python package to the library `mesonctl`. After an edit of the package, only this file is compiled again.

fn main() -> std::process::ExitCode {
    mesonctl::main(meson_embed::sdk!())
}
