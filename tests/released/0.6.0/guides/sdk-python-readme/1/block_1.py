import meson

meson.progress(40, "training")
meson.output(rmse=0.9)
