# file: search.py
import meson
from train import train

@meson.workflow
def tuning():
    best = train.search({"rate": meson.uniform(0.1, 0.9)}, minimize="loss", trials=3)
    return best.params

if __name__ == "__main__":
    print(tuning.submit().result)
