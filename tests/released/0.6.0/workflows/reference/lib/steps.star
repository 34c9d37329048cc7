# file: lib/steps.star
def julia(script, args = [], **common):
    return command(argv = ["julia", "--startup-file=no", file(script, argument = "script")] + args, kind = "julia", **common)
