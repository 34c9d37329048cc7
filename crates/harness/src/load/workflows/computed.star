"""A for-each over a step's output, whose iterations have outputs that a later step sees."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
cut    = traced("echo 'parts=[\"a\",\"b\",\"c\",\"d\"]' >> $MESON_OUTPUT", outputs = ["parts"])
work   = traced("echo \"size=7\" >> $MESON_OUTPUT", outputs = ["size"])
sum    = traced("[ \"$SIZES\" = '4' ]", env = {"SIZES": "${{ size(work.size) }}"})

workflow(name = "computed", params = [traces], flow = cut >> for_each(over = {"part": cut.parts}, do = work) >> sum)
