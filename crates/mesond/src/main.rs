//! Adds the web interface to the library `mesond`. After an edit of the interface, only this file is compiled again.

use meson_api::WebFile;

fn main() -> std::process::ExitCode {
    mesond::main(meson_embed::web_interface!())
}
