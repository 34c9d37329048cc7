"""The step functions `python`, `r`, `scala`, `hive`, `external`, `batches` and `concat`, which call `command`, `spark` and `_own`.

Every workflow file can use them without load(). To define a function with the same name, load the original from
"@meson//steps.star".

A process starts in the unpacked bundle, so a script has the same path there as in the workflow's folder.
"""

def python(script = None, args = [], call = None, **common):
    """Runs a Python script with `python3`, or calls a function in it."""
    if call != None:
        common = _calling("python", script, args, common)
        return _own({"function": {"target": _function(call, ".py")}}, **common)
    return _script("python", ["python3"], script, args, common)

def r(script = None, args = [], call = None, **common):
    """Runs an R script with `Rscript --vanilla`, or calls a function in it."""
    if call != None:
        common = _calling("r", script, args, common)
        return command(argv = ["Rscript", "--vanilla", "-e", _CALL_R, _function(call, ".R")], **common)
    return _script("r", ["Rscript", "--vanilla"], script, args, common)

_CALL_R = 'source(file.path(Sys.getenv("MESON_LIB"), "meson.R")); meson_call(commandArgs(TRUE))'

def _script(function, program, script, args, common):
    if script == None:
        # Fails, with a suggestion if the name of an argument is misspelled.
        return command(**_with(function, common))
    return command(
        argv = program + [file(script, argument = "script")] + _list(function, "args", args),
        **_with(function, common)
    )

def _calling(function, script, args, common):
    """Returns the common arguments for the call of a function."""
    if script != None:
        fail_at("script", "%s() takes either `script` or `call`, not both" % function, help = "remove one of them")
    if args:
        fail_at(
            "args",
            "%s() cannot use `args` with `call`: a function gets its arguments by name" % function,
            help = "write inputs = {\"name\": …}; loop variables and parameters need no inputs",
        )
    inputs = _dict(function, "inputs", common.get("inputs") or {})
    typed = {name: _typed(value) for name, value in inputs.items()}
    return _with(function, common) | {"inputs": typed}

# Inputs of other types are texts.
_TYPED = ["NoneType", "bool", "dict", "float", "int", "list", "tuple"]

def _typed(value):
    """Keeps the type of a number, list or dict for a function."""
    return "${{ %s }}" % _expression(value) if type(value) in _TYPED else value

def _expression(value):
    if type(value) in ["list", "tuple"]:
        return "[%s]" % ", ".join([_expression(item) for item in value])
    if type(value) == "dict":
        return "{%s}" % ", ".join(["%s: %s" % (json.encode(key), _expression(item)) for key, item in value.items()])
    text = str(value)
    if text.startswith("${{ ") and text.endswith(" }}") and text.count("${{") == 1:
        return text[4:-3]
    return json.encode(value)

# From version 3.5 on, `scala run` expects the arguments of a script after `--`. Older versions do not.
_SCALA = _program("scala")

def scala(script, args = [], main_class = None, version = None, master = None, conf = None, **common):
    """Runs a Scala script with `scala`, or a `.jar` with `spark-submit`."""
    if type(script) == "string" and script.endswith(".jar"):
        return spark(
            app = script,
            args = args,
            main_class = main_class,
            version = version,
            master = master,
            conf = conf,
            **_with("scala", common)
        )
    for name, value in [("main_class", main_class), ("version", version), ("master", master), ("conf", conf)]:
        if value != None:
            fail_at(name, "scala() can use `%s` only with a .jar, but %s is a script" % (name, script), help = "remove `%s`" % name)
    return command(
        argv = ["sh", "-c", _SCALA, "scala", file(script, argument = "script")] + _list("scala", "args", args),
        **_with("scala", common)
    )

# Runs `spark-sql`, and stores the rows that it prints in a file with a header.
#
#  * Passes every parameter of the workflow to the query, with its name in lower case.
#  * Removes lines before the first row. A statement without rows, such as CREATE VIEW, prints "Response code" or an
#    empty line as its header.
#  * Warns about uneven lines. `spark-sql` does not escape tabs and line breaks in values.
#
# The executor knows these words. It adds the master and the properties, as for `spark`.
_HIVE = _program("hive")

def hive(query, vars = {}, conf = {}, database = None, outputs = [], **common):
    """Runs a query in Hive SQL with `spark-sql`. `query` is the path of a .sql file, or the query itself."""
    if type(outputs) == "string":
        outputs = [outputs]
    if type(outputs) == "list" and len(outputs) > 1:
        fail_at("outputs", "hive() can have only one output, the rows of its query", help = "use a step for each query")
    options = []
    for name, value in _dict("hive", "vars", vars).items():
        options += ["--hivevar", _join(name, value)]
    for name, value in _dict("hive", "conf", conf).items():
        options += ["--conf", _join(name, value)]
    if database != None:
        options += ["--database", database]
    if type(query) != "string":
        fail_at("query", "`query` of hive() must be a string, not a %s" % type(query), help = "write a query, or the path of a .sql file")
    if query.endswith(".sql"):
        source = ["-f", file(query, argument = "query")]
    else:
        source = ["-e", query]
    return _own(
        {"hive": []},
        argv = ["sh", "-c", _HIVE, "hive", outputs[0] if outputs else ""] + source + options,
        outputs = outputs,
        **_with("hive", common)
    )

def external(url, download = True, wait = None, marker = None, **common):
    """Reads the version of data in a bucket or on shared storage. Steps that use the output `data` get its path."""
    for name in ["cache", "inputs", "outputs", "produces"]:
        if common.get(name):
            fail_at(name, "external() cannot use `%s`: it reads the version in each run" % name, help = "remove `%s`" % name)
    if type(url) == "string" and not url.startswith(("/", "s3://", "s3a://", "gs://", "az://", "${{")):
        fail_at("url", "external() cannot read %r" % url, help = "write an absolute path, or a URL with s3://, gs:// or az://")
    if type(download) != "bool":
        fail_at("download", "`download` must be True or False, not %r" % download, help = "write download = False")
    if marker != None and type(marker) != "string":
        fail_at("marker", "`marker` must be the name of a file, not %r" % marker, help = "write marker = \"_SUCCESS\"")
    return _own({"external": {"download": download, "marker": marker}}, wait = wait, **(_with("external", common) | {"inputs": {"url": url}, "outputs": ["data"]}))

def batches(items, size, format = None, header_lines = None, quotes = None, **common):
    """Returns the list for a loop whose iterations get `size` items, rows or files each."""
    if not _is_computed(size) and (type(size) != "int" or size < 1):
        fail_at("size", "`size` of batches() must be an integer, 1 or more, not %r" % size, help = "write size = 1000")
    reading = _reading(format, header_lines, quotes)
    _check_batching("batches", common)
    if type(items) in ["list", "tuple", "range"]:
        items = list(items)
        if type(size) == "int":
            return [items[at:at + size] for at in range(0, len(items), size)]
    elif not _is_computed(items):
        fail_at(
            "items",
            "batches() cannot divide a value of type %s" % type(items),
            help = "write a list, a parameter or an output of a step; for a path, write external(\"/path\").data",
        )
    return _batching("batches", "divide", {"items": items, "size": size}, ["batches"], reading, common).batches

def concat(results, skip_missing = False, format = None, header_lines = None, **common):
    """Joins the results of all iterations of a loop to one table, list, array, file or folder, in their order."""
    if type(results) not in ["list", "tuple"] and not _is_computed(results):
        fail_at("results", "concat() cannot join a value of type %s" % type(results), help = "write an output of a step in a loop, like score.rows")
    if type(skip_missing) != "bool" and not _is_computed(skip_missing):
        fail_at("skip_missing", "`skip_missing` must be True or False, not %r" % skip_missing, help = "write skip_missing = True")
    reading = _reading(format, header_lines, None)
    _check_batching("concat", common)
    inputs = {"results": results} | ({"skip_missing": skip_missing} if skip_missing else {})
    return _batching("concat", "join", inputs, ["result", "missing", "next"], reading, common)

def _is_computed(value):
    return type(value) in ["output", "param", "loop_variable", "string"] and str(value).strip().startswith("${{")

_BATCHING = ["name", "title", "env", "resources", "requirements", "lock", "where", "region", "pool", "owner", "retries", "timeout"]

def _reading(format, header_lines, quotes):
    if format not in [None, "csv", "lines"]:
        fail_at("format", "`format` must be \"csv\" or \"lines\", not %r" % format, help = "other formats need no `format`")
    if header_lines != None and (type(header_lines) != "int" or header_lines < 0):
        fail_at("header_lines", "`header_lines` must be a number of lines, 0 or more, not %r" % header_lines, help = "for a file without a header, write header_lines = 0")
    if quotes not in [None, "doubled", "backslash", "none"]:
        fail_at("quotes", "`quotes` must be \"doubled\", \"backslash\" or \"none\", not %r" % quotes, help = "for a file of Spark, write quotes = \"backslash\"")
    given = {"format": format, "header_lines": header_lines, "quotes": quotes}
    return {name: _typed(value) for name, value in given.items() if value != None}

def _check_batching(function, common):
    if "header" in common:
        fail_at("header", "%s() has no argument `header`" % function, help = "set header_lines to the number of lines above the data")
    for name in common:
        if name not in _BATCHING:
            fail_at(name, "%s() has no argument `%s`" % (function, name), help = "its step can have " + ", ".join(_BATCHING))

def _batching(function, job, inputs, outputs, reading, common):
    return _own(
        {"batches": job},
        inputs = {name: _typed(value) for name, value in inputs.items()} | reading,
        outputs = outputs,
        read_only_inputs = True,
        **({"kind": function, "resources": auto(cpus = 0.5, mem = "1g", max_mem = "16g")} | common)
    )

def _with(kind, common):
    """Adds the name of the function to the common arguments, so that errors and the graph show it."""
    return {"kind": kind} | common

def _list(function, name, value):
    if type(value) not in ["list", "tuple"]:
        fail_at(name, "`%s` of %s() must be a list, not a %s" % (name, function, type(value)), help = "write %s = [\"…\"]" % name)
    return list(value)

def _dict(function, name, value):
    if type(value) != "dict":
        fail_at(name, "`%s` of %s() must be a dict, not a %s" % (name, function, type(value)), help = "write %s = {\"name\": …}" % name)
    return value

def _join(name, value):
    return "%s=%s" % (name, value)
