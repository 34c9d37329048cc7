a = noop()
b = noop()
c = noop()
d = noop()

workflow(name = "diamond", flow = a >> [b, c] >> d)
