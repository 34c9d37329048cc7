source(file.path(Sys.getenv("MESON_LIB"), "meson.R"))
meson_output(letters = nchar(commandArgs(trailingOnly = TRUE)[1]))
