a = noop()
b = noop()
c = noop()
d = noop()

workflow(name = "diamond", flow = start >> a >> (b | c) >> d >> end)
