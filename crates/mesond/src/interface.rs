//! The files of the web interface. The build script `build/main.rs` lists them.

use meson_api::WebFile;

pub(crate) const FILES: &[WebFile] = include!(concat!(env!("OUT_DIR"), "/interface.rs"));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_has_a_page_and_a_style() {
        for ending in ["/index.html", ".css"] {
            let file = FILES.iter().find(|file| file.path.ends_with(ending));
            assert!(
                file.is_some_and(|file| !file.content.is_empty()),
                "{ending}"
            );
        }
    }
}
