//! Old names of arguments are refused, with the new name. `«…»` marks the text that must be underlined.

use crate::support::{assert_error, error_at, ok, one};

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
fn old_name_is_unknown_and_the_new_one_is_suggested() {
    for (call, old, new, value) in CALLS {
        let with = |name: &str| one(&call.replace('@', &format!("{name} = {value}")));
        ok(&with(new));
        let found = error_at(&with(&format!("«{old}»")));
        let (message, help) = (
            format!("has no argument `{old}`"),
            format!("did you mean `{new}`?"),
        );
        assert_error(&found, "unknown-argument", &message, &help);
    }
}
