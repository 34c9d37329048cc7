# file: train.py
import meson

meson.progress(50, f"training for {meson.params['month']}")
meson.output(rmse=0.5)
