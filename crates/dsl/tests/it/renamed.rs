//! Old names of arguments work like the new ones. `«…»` marks the text that must be underlined.

use crate::support::{assert_error, check_place, error_at, files, ok, one, try_with, unmark};

/// A call, an old name, its new name and a value. The argument replaces `@`.
const CALLS: [(&str, &str, &str, &str); 11] = [
    ("command(\"true\", @)", "sla", "deadline", "\"2h\""),
    ("python(\"a.py\", @)", "sla", "deadline", "\"2h\""),
    ("noop(@)", "sla", "deadline", "\"2h\""),
    ("spark(\"a.py\", @)", "sla", "deadline", "\"2h\""),
    ("docker(\"i\", @)", "flavour", "kind", "\"x\""),
    ("python(\"a.py\", @)", "flavour", "kind", "\"x\""),
    ("hive(\"q.sql\", @)", "flavour", "kind", "\"x\""),
    ("scala(\"app.jar\", @)", "flavour", "kind", "\"x\""),
    (
        "r(\"a.R\", gang = gang(2, @))",
        "apart",
        "distinct_agents",
        "True",
    ),
    (
        "r(\"a.R\", gang = gang(2, @))",
        "one_zone",
        "same_zone",
        "True",
    ),
    (
        "for_each({\"n\": [1]}, noop(name = \"a\"), @)",
        "tolerate",
        "max_failures",
        "0.1",
    ),
];

#[test]
fn old_name_gives_the_same_definition_and_one_warning() {
    for (call, old, new, value) in CALLS {
        let with = |name: &str| one(&call.replace('@', &format!("{name} = {value}")));
        let (text, offset, length) = unmark(&with(&format!("«{old}»")));
        let (compiled, expected) = (ok(&text), ok(&with(new)));
        assert_eq!(compiled.definition, expected.definition, "{text}");
        assert!(expected.warnings.is_empty(), "{text}");
        let [warning] = &compiled.warnings[..] else {
            panic!("{:#?}", compiled.warnings);
        };
        let message = format!("`{old}` is now called `{new}`");
        assert_error(warning, "renamed-argument", &message, new);
        check_place(warning, &text, offset, length);
    }
}

#[test]
fn old_and_new_name_together_are_refused() {
    for (call, old, new, value) in CALLS {
        let both = format!("{new} = {value}, «{old}» = {value}");
        let found = error_at(&one(&call.replace('@', &both)));
        let message = format!("cannot use both `{old}` and `{new}`");
        assert_error(&found, "arguments", &message, &format!("remove `{old}`"));
    }
}

#[test]
fn name_with_the_value_none_counts_as_not_given() {
    let expected = ok(&one("noop(deadline = \"2h\")")).definition;
    for call in [
        "noop(deadline = None, sla = \"2h\")",
        "noop(deadline = \"2h\", sla = None)",
    ] {
        assert_eq!(ok(&one(call)).definition, expected, "{call}");
    }
}

#[test]
fn error_points_at_the_value_of_an_old_name() {
    let found = error_at(&one("python(\"a.py\", sla = «\"0s\"»)"));
    assert_error(&found, "value", "must be longer than 0", "");
}

#[test]
fn old_name_in_a_loaded_function_gives_one_warning() {
    let main = "load(\"lib.star\", \"julia\")\nworkflow(name = \"w\", flow = julia(\"a\") >> julia(\"b\"))";
    let library =
        "def julia(name):\n    return command(\"julia\", name = name, flavour = \"julia\")\n";
    let compiled = try_with(&files(main).with("lib.star", library)).unwrap();
    let places = compiled.warnings.iter();
    let places: Vec<_> = places.map(|it| (it.file.to_str(), it.line)).collect();
    assert_eq!(places, [(Some("lib.star"), 2)]);
}

#[test]
fn comment_disables_the_warning_about_an_old_name() {
    let step = one("noop(sla = \"2h\")");
    let text = format!("# meson: allow(renamed-argument)\n{step}");
    assert!(ok(&text).warnings.is_empty());
}
