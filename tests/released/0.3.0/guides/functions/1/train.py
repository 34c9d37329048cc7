# file: train.py
import meson

for epoch in range(4):
    meson.progress(epoch * 25, f"epoch {epoch}")
meson.report(f"# Training of {meson.params['month']}\n\nrmse: 0.5\n")
meson.output(rmse = 0.5)
