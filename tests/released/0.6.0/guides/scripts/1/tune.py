# file: tune.py
import meson

train = meson.Script("train.py")

@meson.workflow
def tuning():
    return train.search({"lr": [0.1, 0.5]}, minimize="loss", trials=2).files

if __name__ == "__main__":
    print((tuning.submit().result / "model.txt").read_text())
