"""Transitions only: nothing here needs resources."""

traces = param(doc = "not used here")
a = noop()
b = noop()
c = noop()
d = noop()
e = noop()

workflow(name = "quick", params = [traces], flow = a >> (b | c) >> d >> for_each(over = {"x": [1, 2, 3]}, do = e))
