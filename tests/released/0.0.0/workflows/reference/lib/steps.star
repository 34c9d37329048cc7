# file: lib/steps.star
def julia(script, args = [], **common):
    """A Julia script."""
    return command(argv = ["julia", "--startup-file=no", file(script, argument = "script")] + args, flavour = "julia", **common)

def checked(name, script, model):
    """A check of a model, and what to do when it fails."""
    check = python(script = script, inputs = {"model": model}, outputs = ["ok"], name = name)
    alarm = command(run = "./alarm.sh", name = name + "_alarm")
    return check >> when(cond = check.ok, then = noop(name = name + "_passed"), otherwise = alarm)
