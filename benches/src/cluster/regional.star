"""A chain of cached steps with a secret and an artifact. The file `edition` is new in each run, so no result is reused."""

def chain():
    steps = []
    for number in range(STEPS):
        steps.append(command(
            name = "s%d" % number,
            run = 'test -n "$KEY" && cat edition $MESON_INPUT_LAST > $MESON_ARTIFACT_DATA',
            files = ["edition"],
            inputs = {"last": steps[-1].data} if steps else {},
            env = {"KEY": secret("key")},
            cache = True,
            produces = artifact("data"),
        ))
    return sequence(*steps)

workflow(name = "regional", region = "eu", flow = chain())
