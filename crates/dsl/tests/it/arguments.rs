//! Errors point at the invalid argument. `«…»` marks the text that must be underlined.

use crate::support::{assert_error, error_at, files, one, step, try_with};

#[test]
fn invalid_gangs_are_refused() {
    for (call, message, help) in [
        (
            "python(script = \"a.py\", gang = «4»)",
            "`gang` must be gang(…), not",
            "gang = gang(tasks = 4)",
        ),
        (
            "python(script = \"a.py\", gang = gang(tasks = «0»))",
            "a gang needs at least 2 tasks, not 0",
            "2 to 256",
        ),
        (
            "python(script = \"a.py\", gang = gang(tasks = «1»))",
            "at least 2 tasks, not 1",
            "remove `gang`",
        ),
        (
            "python(script = \"a.py\", gang = gang(tasks = «100000»))",
            "at most 256 tasks",
            "for_each",
        ),
        (
            "python(script = \"a.py\", gang = gang(tasks = 2, distinct_agents = «\"yes\"»))",
            "`distinct_agents` of gang() must be True or False",
            "",
        ),
        (
            "noop(gang = «gang(tasks = 2)»)",
            "noop() does not run a task",
            "remove `gang`",
        ),
        (
            "spark(app = \"a.py\", gang = «gang(tasks = 2)»)",
            "Spark distributes its work itself",
            "`master`",
        ),
    ] {
        let found = error_at(&one(call));
        let code = found.code;
        assert_error(&found, code, message, help);
    }
}

#[test]
fn notifications_without_effect_are_refused() {
    for (arguments, message, help) in [
        (
            "notify = «\"ml\"»",
            "`notify` must be a list of targets",
            "notify = [\"my-team\"]",
        ),
        (
            "notify = «{\"ml\": [\"fails\"]}»",
            "unknown event \"fails\"",
            "`failed`",
        ),
        (
            "notify = «{\"ml\": []}»",
            "has no events",
            "remove the target",
        ),
        (
            "notify = «{\"ml\": [\"late\"]}»",
            "needs a `deadline`",
            "deadline = \"2h\"",
        ),
        (
            "deadline = «\"2h\"»",
            "`deadline` has no effect",
            "notify = [",
        ),
    ] {
        let found = error_at(&format!(
            "a = noop()\nworkflow(name = \"w\", flow = a, {arguments})\n"
        ));
        let code = found.code;
        assert_error(&found, code, message, help);
    }
}

#[test]
fn limits_need_names_and_positive_integers() {
    let step = step("python(script = \"a.py\", limits = {\"warehouse\": 2, \"gpu-license\": 1})");
    let limits: Vec<_> = step.limits.into_iter().collect();
    assert_eq!(
        limits,
        [("gpu-license".to_owned(), 1), ("warehouse".to_owned(), 2)]
    );
    for (call, message, help) in [
        (
            "command(run = \"a\", limits = «[\"x\"]»)",
            "must be a dict",
            "limits = {",
        ),
        (
            "command(run = \"a\", limits = «{\"a b\": 1}»)",
            "\"a b\" is not a valid name",
            "64",
        ),
        (
            "command(run = \"a\", limits = «{\"x\": 0}»)",
            "from 1 to 1000, not the number 0",
            "{\"x\": 1}",
        ),
        (
            "command(run = \"a\", limits = «{\"x\": True}»)",
            "not True",
            "",
        ),
        (
            "noop(limits = «{\"x\": 1}»)",
            "noop() runs nothing",
            "remove",
        ),
    ] {
        let found = error_at(&one(call));
        let code = found.code;
        assert_error(&found, code, message, help);
    }
}

#[test]
fn inner_and_outer_steps_cannot_both_have_limits() {
    let outer = "load(\"inner.star\", \"wf\")
x = run_workflow(wf, limits = {\"a\": 1})
workflow(name = \"w\", flow = x)
";
    let compile = |limits: &str| {
        let inner = format!(
            "y = command(run = \"a\"{limits})\nwf = workflow(name = \"inner\", flow = y, max_runs = 2)\n"
        );
        try_with(&files(outer).with("inner.star", inner.as_str()))
    };
    let definition = compile("").unwrap().definition;
    assert_eq!(definition.step_named("x").unwrap().1.limits["a"], 1);
    let errors = compile(", limits = {\"b\": 1}").unwrap_err().list;
    assert!(
        errors[0].message.contains("could wait for each other"),
        "{errors:?}"
    );
}

#[test]
fn wrong_types_and_values_are_refused() {
    for (call, message, help) in [
        (
            "python(script = \"a.py\", retries = «\"3\"»)",
            "`retries` of python() must be an integer",
            "retries = 3, without quotes",
        ),
        (
            "python(script = \"a.py\", retries = «\"x\"»)",
            "must be an integer, not the string \"x\"",
            "retries = 3",
        ),
        (
            "python(script = \"a.py\", retries = «-1»)",
            "`retries` of python() cannot be -1",
            "an integer, 0 or more",
        ),
        (
            "python(script = \"a.py\", timeout = «90»)",
            "a string with a unit",
            "\"90s\"",
        ),
        (
            "python(script = \"a.py\", timeout = «\"90\"»)",
            "invalid duration \"90\"",
            "",
        ),
        (
            "python(script = \"a.py\", timeout = «\"0s\"»)",
            "`timeout` must be longer than 0",
            "\"90s\"",
        ),
        (
            "python(script = \"a.py\", deadline = «\"0s\"»)",
            "`deadline` must be longer than 0",
            "\"90s\"",
        ),
        (
            "python(script = \"a.py\", outputs = «3»)",
            "a list of names",
            "outputs = [",
        ),
        (
            "python(script = \"a.py\", outputs = «[\"a b\"]»)",
            "is not a valid name for an output",
            "`a_b`",
        ),
        (
            "python(script = \"a.py\", outputs = «[\"a\", \"a\"]»)",
            "`a` is listed twice",
            "",
        ),
        (
            "python(script = \"a.py\", env = «[1]»)",
            "a dict",
            "env = {",
        ),
        (
            "python(script = \"a.py\", produces = «\"model\"»)",
            "must be an artifact",
            "artifact(",
        ),
        ("python(script = «7»)", "must be the path of a file", ""),
        (
            "python(script = \"a.py\", args = «\"x\"»)",
            "`args` of python() must be a list",
            "args = [",
        ),
        (
            "python(script = \"a.py\", args = «[None]»)",
            "`args` of python() must be a list of strings",
            "",
        ),
        ("hive(query = «3»)", "`query` of hive()", ""),
        (
            "hive(query = \"q.sql\", vars = «[]»)",
            "must be a dict",
            "vars = {",
        ),
        (
            "hive(query = \"q.sql\", outputs = «[\"a\", \"b\"]»)",
            "only one output",
            "a step for each query",
        ),
        (
            "scala(script = \"a.scala\", version = «\"3.5\"»)",
            "only with a .jar",
            "remove `version`",
        ),
        (
            "docker(image = «[1]»)",
            "`image` of docker() must be a string",
            "",
        ),
        (
            "spark(app = \"a.py\", main_class = «\"X\"»)",
            "only be used with a jar",
            "remove `main_class`",
        ),
        (
            "noop(name = «\"a-b\"»)",
            "is not a valid name for a step",
            "`a_b`",
        ),
        (
            "noop(name = «\"params\"»)",
            "is not a valid name for a step",
            "`params_`",
        ),
        (
            "command(run = \"x\", argv = «[\"y\"]»)",
            "either `run` or `argv`, not both",
            "shell",
        ),
        ("command(run = «\" \"»)", "`run` is empty", ""),
        (
            "noop(region = «3»)",
            "`region` of noop() must be a string or a list of strings, not",
            "region = [",
        ),
        (
            "noop(region = «[\"eu\", 3]»)",
            "`region` of noop() must be a string or a list of strings, not",
            "",
        ),
        ("noop(region = «[]»)", "`region` is an empty list", "remove"),
        (
            "noop(region = «\"\"»)",
            "the name of a region cannot be empty",
            "",
        ),
        (
            "noop(region = «[\"eu\", \"us\", \"eu\"]»)",
            "`eu` is listed twice in `region`",
            "order of preference",
        ),
        (
            "noop(region = [\"eu\", \"us\"], pool = «\"gpu\"»)",
            "`pool` cannot be combined with 2 regions",
            "remove `pool`",
        ),
    ] {
        let found = error_at(&one(call));
        assert_error(&found, found.code, message, help);
    }
}

#[test]
fn unknown_arguments_suggest_similar_names() {
    let found = error_at(&one("python(script = \"a.py\", «retires» = 3)"));
    assert_error(
        &found,
        "unknown-argument",
        "python() has no argument `retires`",
        "did you mean `retries`?",
    );
    let found = error_at(&one("python(script = \"a.py\", «argv» = [])"));
    assert_error(
        &found,
        "unknown-argument",
        "python() has no argument `argv`",
        "did you mean `args`?",
    );
    let found = error_at(&one("python(«scirpt» = \"a.py\")"));
    assert_error(
        &found,
        "unknown-argument",
        "python() has no argument `scirpt`",
        "did you mean `script`?",
    );
    let found = error_at("a = noop()\nworkflow(name = \"w\", «flwo» = a)\n");
    assert_error(
        &found,
        "unknown-argument",
        "no argument `flwo`",
        "did you mean `flow`?",
    );
    let found = error_at(&one("«command()»"));
    assert_error(
        &found,
        "arguments",
        "needs `run` or `argv`",
        "command(run =",
    );
    let found = error_at(&one("«python(args = [])»"));
    assert_error(
        &found,
        "arguments",
        "python() needs `script` or `call`",
        "python(script =",
    );
    let found = error_at(&one("noop(«\"x\"»)"));
    assert_error(&found, "arguments", "no positional arguments", "name");
}

#[test]
fn missing_files_and_outside_paths_are_refused() {
    let found = error_at(&one("python(script = «\"wrnagle.py\"»)"));
    assert_error(
        &found,
        "missing-file",
        "cannot find the file `wrnagle.py`",
        "relative to the workflow file",
    );
    let found = error_at(&one("spark(app = «\"no.jar\"»)"));
    assert_error(&found, "missing-file", "cannot find the file `no.jar`", "");
    let found = error_at(&one("hive(query = «\"no.sql\"»)"));
    assert_error(&found, "missing-file", "cannot find the file `no.sql`", "");
    let found = error_at(&one("python(«\"/etc/a.py\"»)"));
    assert_error(&found, "path", "absolute", "into the workflow's folder");
    let found = error_at(&one("python(script = «\"../a.py\"»)"));
    assert_error(&found, "path", "outside of the workflow's folder", "");
    let found = error_at(&one("run_workflow(«\"no.star\"»)"));
    assert_error(
        &found,
        "missing-file",
        "cannot find the workflow file `no.star`",
        "",
    );
    let found = error_at("load(«\"lib/no.star\"», \"f\")\n");
    assert_error(&found, "missing-file", "lib/no.star", "");
    let found = error_at("load(«\"../../no.star\"», \"f\")\n");
    assert_error(&found, "path", "outside of the workflow's folder", "");
    let found = error_at(
        &one("python(script = \"a.py\", files = [\"b.py\", «\"no.py\"»])")
            .replace("«\"no.py\"»", "\"«no.py»\""),
    );
    assert_error(&found, "missing-file", "cannot find the file `no.py`", "");
}

#[test]
fn impossible_resources_are_refused() {
    for (resources, message, help) in [
        ("{«\"cpus\"»: 0}", "`cpus` cannot be 0", "0.01"),
        ("{«\"cpus\"»: 100000}", "`cpus` cannot be 100000", ""),
        ("{«\"cpus\"»: \"two\"}", "`cpus` must be a number", "0.5"),
        ("{«\"mem\"»: 512}", "`mem` must be a size", "\"512m\""),
        ("{«\"mem\"»: \"1gg\"}", "invalid size \"1gg\"", ""),
        (
            "{«\"mem\"»: \"9000t\"}",
            "more than any machine has",
            "unit",
        ),
        ("{«\"mem\"»: \"1k\"}", "a task needs more to start", "32m"),
        ("{«\"gpus\"»: 0.5}", "must be an integer", ""),
        (
            "{«\"ports\"»: 1.5}",
            "`ports` must be an integer from 0 to 128, not",
            "",
        ),
        ("{«\"ports\"»: 2.0}", "must be an integer", ""),
        ("{«\"ports\"»: -1}", "must be an integer", ""),
        ("{«\"ports\"»: 129}", "must be an integer", ""),
        ("{«\"ports\"»: True}", "must be an integer", ""),
        ("{«\"ports\"»: \"31000\"}", "must be an integer", ""),
        ("{«\"ports\"»: [31000]}", "must be an integer", ""),
        (
            "{«\"port\"»: 1}",
            "unknown resource `port`",
            "did you mean `ports`?",
        ),
        ("{«\"memory\"»: \"1g\"}", "unknown resource `memory`", ""),
        (
            "{«\"cpu\"»: 1}",
            "unknown resource `cpu`",
            "did you mean `cpus`?",
        ),
    ] {
        let found = error_at(&one(&format!(
            "python(script = \"a.py\", resources = {resources})"
        )));
        assert_error(&found, "resources", message, help);
    }
}

#[test]
fn impossible_limits_of_auto_are_refused() {
    for (auto, message, help) in [
        (
            "mem = \"2g\", max_mem = «\"1g\"»",
            "less than `mem` (2g)",
            "first request",
        ),
        ("max_mem = «512»", "`max_mem` must be a size", "\"512m\""),
        ("max_mem = «\"1k\"»", "a task needs more to start", "32m"),
        (
            "cpus = 2, max_cpus = «1»",
            "`max_cpus` is less than",
            "always request `cpus`",
        ),
        ("cpus = «0»", "`cpus` cannot be 0", "0.01"),
        ("ports = «-2»", "`ports` must be an integer", ""),
    ] {
        let text = format!("r = auto({auto})\n{}", one("noop(resources = r)"));
        let found = error_at(&text);
        assert_error(&found, "resources", message, help);
    }
    let found = error_at(&format!(
        "r = auto(«maximum» = \"1g\")\n{}",
        one("noop(resources = r)")
    ));
    assert!(found.message.contains("maximum"), "{found:?}");
}

#[test]
fn constraints_can_only_use_properties_of_agents() {
    let found = error_at(
        &one("noop(where = \"«attribute.disk» == 'ssd'\")")
            .replace("«attribute.disk»", "«attribute».disk"),
    );
    assert_error(
        &found,
        "unknown-reference",
        "`where` cannot use `attribute`",
        "did you mean `attributes`?",
    );
    let found = error_at(&one("noop(prefer = «\"zone ==\"»)"));
    assert_error(&found, "expression", "`prefer`", "");
}

#[test]
fn values_that_are_not_flows_are_refused() {
    for (text, message, help) in [
        (
            "workflow(name = \"w\", flow = «\"a\"»)",
            "not",
            "without quotes",
        ),
        (
            "workflow(name = \"w\", flow = a >> «\"b\"»)",
            "",
            "without quotes",
        ),
        (
            "workflow(name = \"w\", flow = a >> «[3]»)",
            "",
            "`>>` and `|`",
        ),
        (
            "workflow(name = \"w\", flow = a >> «python»)",
            "",
            "call the function",
        ),
        ("workflow(name = \"w\", flow = sequence(a, «3»))", "", ""),
        (
            "workflow(name = \"w\", flow = for_each(over = {\"x\": [1]}, do = «3»))",
            "",
            "",
        ),
    ] {
        let (text, message) = (
            format!("a = noop()\n{text}\n"),
            message.replace("not", "a flow consists of steps"),
        );
        assert_error(&error_at(&text), "type", &message, help);
    }
    let found = error_at(
        "a = noop()\nb = noop()\nworkflow(name = \"w\", flow = «start >> a | b >> end»)\n",
    );
    assert_error(
        &found,
        "flow",
        "binds tighter",
        "start >> a >> (b | c) >> end",
    );
    let found =
        error_at("a = noop()\nb = noop()\nworkflow(name = \"w\", flow = «a >> end >> b»)\n");
    assert_error(&found, "flow", "`end` must come last", "move `end`");
    let found = error_at("a = noop()\nworkflow(name = \"w\", flow = «a >> start»)\n");
    assert_error(&found, "flow", "`start` must come first", "");
}

#[test]
fn flow_functions_check_their_arguments() {
    for (call, code, message) in [
        ("for_each(over = «{}», do = a)", "value", "needs a variable"),
        (
            "for_each(over = {«\"x\"»: 3}, do = a)",
            "type",
            "must be a list",
        ),
        (
            "for_each(over = {«\"x\"»: \"wrangle.regions\"}, do = a)",
            "type",
            "must be a list",
        ),
        (
            "for_each(over = {«\"a\"»: [1]}, do = a)",
            "duplicate",
            "same name as a step",
        ),
        (
            "for_each(over = {\"x\": [1]}, do = a, max_parallel = «0»)",
            "value",
            "max_parallel",
        ),
        (
            "for_each(over = {\"x\": [1]}, do = a, max_failures = «2»)",
            "value",
            "share from 0 to 1",
        ),
        (
            "repeat(do = a, until = «3»)",
            "type",
            "must be an expression",
        ),
        (
            "repeat(do = a, until = «\"a.x ==\"»)",
            "expression",
            "cannot parse",
        ),
        (
            "parallel(a, join = «\"some\"»)",
            "value",
            "\"all\" or \"any\"",
        ),
        ("«parallel()»", "arguments", "at least one branch"),
    ] {
        let found = error_at(&format!(
            "a = noop()\nworkflow(name = \"w\", flow = {call})\n"
        ));
        assert_error(&found, code, message, "");
    }
}

#[test]
fn invalid_parameters_are_refused() {
    let found = error_at("p = param(default = «\"x\"», type = \"int\")\n");
    assert_error(
        &found,
        "type",
        "does not have the type `int`",
        "change `default` or `type`",
    );
    let found = error_at("p = param(type = «\"integer\"»)\n");
    assert_error(&found, "value", "unknown type `integer`", "");
    let found = error_at("a = noop()\nworkflow(name = \"w\", params = [«param()»], flow = a)\n");
    assert_error(&found, "unnamed", "this parameter has no name", "assign it");
    let found = error_at("a = noop()\nworkflow(name = \"w\", params = «[\"cohort\"]», flow = a)\n");
    assert_error(
        &found,
        "type",
        "`params` must be a list of parameters",
        "param(",
    );
}
