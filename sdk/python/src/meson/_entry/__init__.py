"""Where work begins: the workflows of a program, and the requests of `mesonctl`."""
