println(args(0).length)
