"""Each kind of step that a coordinator treats in its own way. `work.rs` defines NAME, POOL and HAS_STORE."""

load("child.star", "child")

def task(run, **more):
    return command(run = run, pool = POOL, resources = {"cpus": 0.1, "mem": "32m"}, **more) if POOL else noop()

ready  = wait_for(signal = NAME)
review = approval("Continue the chaos test?")
called = run_workflow(child)
each   = task("true")
team   = task("true", gang = gang(tasks = 2))
cached = task("true", cache = True)
write  = task("echo written | tee $MESON_ARTIFACT_" + NAME.upper(), produces = artifact(NAME, id = "${{ run.id }}")) if HAS_STORE else noop()

workflow(
    name = NAME + "_features",
    replication = "global",
    flow = ready | review | called | for_each(over = {"n": [1, 2]}, do = each) | team | cached | write,
)
