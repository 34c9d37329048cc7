//! Compiles this crate a second time, as the shared library that it embeds. Cargo cannot depend on such a file.

use std::env;
use std::process::Command;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=src");
    println!("cargo::rustc-check-cfg=cfg(preload)");
    let mut rustc = Command::new(env::var("RUSTC")?);
    rustc.args(["src/lib.rs", "--edition=2024", "--cfg=preload"]);
    rustc.args(["--crate-type=cdylib", "--crate-name=meson_observer"]);
    rustc.args(["--out-dir", &env::var("OUT_DIR")?]);
    rustc.args(["--target", &env::var("TARGET")?]);
    // The hook for `dlopen` needs a tail call. A cancelled thread unwinds through the others.
    rustc.args(["-Copt-level=2", "-Clto", "-Cpanic=abort"]);
    rustc.args(["-Cforce-unwind-tables", "-Cstrip=symbols"]);
    // It needs only a few old functions, so it loads with any glibc, and with musl.
    rustc.arg("-Clink-args=-nostdlib -lc");
    match rustc.status()?.success() {
        true => Ok(()),
        false => Err("cannot compile the library that observes steps".into()),
    }
}
