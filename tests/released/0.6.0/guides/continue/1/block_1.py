run = training.with_options(from_run="last").submit(rate=0.1)
