"""Very many transitions in little time, for a node that is to miss them."""

traces = param(doc = "not used here")
each   = noop()

workflow(name = "sweep", params = [traces], flow = for_each(over = {"x": range(1000)}, do = each))
