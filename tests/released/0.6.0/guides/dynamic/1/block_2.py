futures = [total.start(load.start(rows)) for rows in (10, 1000)]
return [future.result() for future in futures]
