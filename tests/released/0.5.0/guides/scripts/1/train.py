# file: train.py
import argparse, pathlib
import meson

parser = argparse.ArgumentParser()
parser.add_argument("--lr", type=float)
loss = abs(parser.parse_args().lr - 0.1)
print("loss", loss)
meson.log(step=1, loss=loss)  # Only curves and searches need this line.
pathlib.Path("model.txt").write_text("weights")
