use super::*;
use crate::checks::source;

const LAYERS: &str = "| layer | modules |\n|---|---|\n| for `all` | `_low` |\n| top | `a`, `b` |\n\n| other | `table` |";

fn in_rust(lib: &str, accepted: &[(&str, &str)]) -> Vec<String> {
    findings(&[source("x/src/lib.rs", lib)], accepted)
}

/// Checks a package in which `b` imports `a`, with these files added or replaced.
fn in_python(files: &[(&str, &str)]) -> Vec<String> {
    let usual = [
        (
            "__init__",
            "if TYPE_CHECKING:\n    from .b import step as step\n",
        ),
        ("_low/__init__", ""),
        ("a", ""),
        ("b", "from . import a"),
    ];
    let mut sources = vec![source(layers::README, LAYERS)];
    for (name, text) in usual.iter().chain(files) {
        sources.push(source(&format!("{}/{name}.py", python::FOLDER), text));
    }
    findings(&sources, &[])
}

#[track_caller]
fn assert_found(found: &[String], parts: &[&str]) {
    let matches = found.iter().zip(parts).all(|(it, part)| it.contains(part));
    assert!(matches && found.len() == parts.len(), "{found:#?}");
}

#[test]
fn nested_rust_circle_is_named_with_its_files() {
    let sources = [
        source("x/src/lib.rs", "mod run; pub use run::Thing;"),
        source(
            "x/src/run/mod.rs",
            "mod a; mod b; mod c; mod d; pub use c::Thing;",
        ),
        source("x/src/run/a.rs", "mod deep;"),
        source("x/src/run/a/deep.rs", "use crate::run::{b::One, d};"),
        source("x/src/run/b.rs", "use crate::Thing;"),
        source("x/src/run/c.rs", "fn f() { super::a::g() }"),
        source("x/src/run/d.rs", ""),
    ];
    let expected =
        "x/src/run: the modules `a b c` import each other in a circle; move the shared items down
      a → b (x/src/run/a/deep.rs: crate::run::b::One)
      b → c (x/src/run/b.rs: crate::Thing)
      c → a (x/src/run/c.rs: super::a::g)";
    assert_eq!(findings(&sources, &[]), [expected]);
}

fn has_rust_circle(parent: &str, a: &str) -> bool {
    let lib = format!(
        "mod p {{ {parent} mod a {{ {a}\n }} mod b {{ use super::a; pub struct B; pub fn f() {{}} }} }}"
    );
    let found = in_rust(&lib, &[]);
    assert!(found.iter().all(|it| it.contains("`a b`")), "{found:?}");
    !found.is_empty()
}

#[test]
fn each_form_of_a_rust_import_counts() {
    for (parent, a) in [
        ("", "use crate::{p::{b::{self as c}}};"),
        ("", "use crate::p; type T = Vec<p::b::B>;"),
        ("", "fn g() { use super::b::*; }"),
        ("", "fn g() { use crate::p; p::b::f() }"),
        ("", "fn g() -> impl Sized + use<> { vec![super::b::B] }"),
        ("", "macro_rules! m { () => { $crate::p::b::f() } }"),
        ("", "#[cfg(test)] mod tests {} use super::b;"),
        ("", "struct S { #[cfg(test)] x: u8, y: super::b::B }"),
        ("pub use b::B as C;", "use super::C;"),
        ("pub use b::*;", "use super::B;"),
        ("use self::{a::*, b::*};", "use super::*; fn g() { f() }"),
    ] {
        assert!(has_rust_circle(parent, a), "{a}");
    }
}

#[test]
fn rust_parents_comments_and_tests_make_no_circle() {
    for (parent, a) in [
        ("struct P(a::A, b::B);", "use super::P;"),
        (
            "",
            "/// [`super::b`]\nconst A: &str = \"super::b\"; // super::b",
        ),
        ("", "#[cfg(test)] mod tests;"),
        ("", "#[cfg(test)] fn g<T, U>() { super::b::f() }"),
        ("", "use other::b; use anyhow::anyhow; type T = b::B;"),
        (
            "use self::{a::*, b::*};",
            "use super::*; fn g(b: T) { b.f() }",
        ),
    ] {
        assert!(!has_rust_circle(parent, a), "{a}");
    }
}

#[test]
fn accepted_circles_must_be_exact() {
    let check = |b: &str| {
        let lib = format!("mod a {{ use crate::b; }} mod b {{ {b} }} mod c {{ use crate::a; }}");
        in_rust(&lib, &[("x/src", "a b")])
    };
    assert_found(&check("use crate::a;"), &[]);
    assert_found(
        &check("use crate::c;"),
        &["`a b c` import", "`a b` has changed"],
    );
    assert_found(&check(""), &["`a b` has changed"]);
}

#[test]
fn unreadable_rust_is_a_finding() {
    assert_found(&in_rust("mod a;", &[]), &["cannot find x/src/a.rs"]);
    assert_found(&in_rust("fn f() {", &[]), &["cannot read x/src/lib.rs"]);
}

#[test]
fn each_form_of_a_python_import_counts() {
    for (text, line) in [
        ("'''One\ntwo'''\ndef f():\n    from .b import x", 4),
        ("from . import (\n    Error,  # (a)\n    b as c,\n)", 1),
        ("from meson import Error, \\\n    b", 1),
        ("x = '#'; import os, meson.b", 1),
        ("from . import step", 1),
        (
            "if TYPE_CHECKING:\n    pass\nelse:\n    from .b import *",
            4,
        ),
    ] {
        let import = format!("a → b ({}/a.py:{line})", python::FOLDER);
        assert_found(&in_python(&[("a", text)]), &[&import]);
    }
}

#[test]
fn python_types_comments_and_strings_make_no_circle() {
    for text in [
        "if TYPE_CHECKING:\n    import os\n\n# types\n    from . import b",
        "\"\"\"It's \"so\":\nfrom . import b\n\"\"\"  # from . import b",
        "import b\nfrom other import b\nfrom . import Error",
    ] {
        assert_found(&in_python(&[("a", text)]), &[]);
    }
}

#[test]
fn python_circles_are_found_inside_packages() {
    let (x, y) = (("_low/x", "from . import y"), ("_low/y", ""));
    let package = ("_low/__init__", "from .x import f");
    assert_found(&in_python(&[package, x, y]), &[]);
    let found = in_python(&[package, x, ("_low/y", "from .._low import f")]);
    assert_found(&found, &["`_low _low.x _low.y`"]);
}

#[test]
fn python_imports_must_point_down_the_layers() {
    assert_found(&in_python(&[("a", "from ._low import f")]), &[]);
    let found = in_python(&[("_low/x", "from .. import a")]);
    assert_found(
        &found,
        &["x.py:1: `_low.x` imports `a` from a higher layer"],
    );
}

#[test]
fn table_of_layers_must_be_exact() {
    assert_found(&in_python(&[("_new/x", "")]), &["`_new` has no layer"]);
    let found = findings(&[source(layers::README, LAYERS)], &[]);
    assert_found(&found, &["`_low` is not", "`a` is not", "`b` is not"]);
}
