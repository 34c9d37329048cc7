"""Has the arguments whose names release 0.7 has deleted. One of the two iterations fails."""

first = command(run = "true", sla = "2h", flavour = "loader")
pair = command(run = "test $MESON_GANG_SIZE = 2", gang = gang(2, apart = True, one_zone = True))
odd = command(run = "test ${{ n }} = 1", retries = 0)
workflow(name = "old_arguments", flow = first >> pair >> for_each({"n": [1, 2]}, odd, tolerate = 0.5))
