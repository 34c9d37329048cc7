"""A run that only takes space, to fill the disks of the coordinators."""

traces = param(doc = "a long text")
only   = noop()

workflow(name = "ballast", params = [traces], flow = only)
