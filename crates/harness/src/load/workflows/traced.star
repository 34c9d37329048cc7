"""A command that leaves a trace of each of its executions, outside of everything that Meson knows of."""

_TRACE = """set +e
trace() { [ ${MESON_GANG_RANK:-0} -gt 0 ] || echo "$1 $(date +%s%3N) $MESON_RUN $MESON_STEP ${MESON_ITERATION:--} $MESON_ATTEMPT" >> "$MESON_PARAM_TRACES"; }
trace start
( BODY )
code=$?
[ $code -eq 0 ] && trace end
exit $code"""

def traced(body = "true", cpus = 0.1, **common):
    """`body` is shell text. The trace's end is written when it has succeeded; of a gang,
    the first task writes it."""
    return command(run = _TRACE.replace("BODY", body), resources = {"cpus": cpus, "mem": "32m"}, **common)
