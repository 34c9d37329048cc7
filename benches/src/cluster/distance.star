"""A chain of processes. Each reads the file of its predecessor, prints a log, and writes a new file."""

WORK = "seq 200; (cat ${MESON_INPUT_LAST:-/dev/null} | cksum; echo $MESON_RUN; seq 20000) > "

def link(number, inputs):
    name = "s%d" % number
    if IS_REUSABLE:
        file = artifact("data", id = "${{ run.id }}-" + name)
        return command(name = name, run = WORK + "$MESON_ARTIFACT_DATA", inputs = inputs, produces = file)
    output = """data; echo 'data={"$file": "data"}' >> $MESON_OUTPUT"""
    return command(name = name, run = WORK + output, inputs = inputs, outputs = ["data"])

def chain():
    steps = []
    for number in range(STEPS):
        steps.append(link(number, {"last": steps[-1].data} if steps else {}))
    return sequence(*steps)

workflow(name = "files", region = "eu", flow = chain())
