# file: ranking.py
import meson

@meson.step
def fit(rate: float) -> dict:
    weight = 8.0
    for epoch in range(3):
        weight -= rate * weight
        meson.log(step=epoch, loss=weight**2)
    return {"weight": weight}

@meson.workflow
def descent(rate: float):
    return fit(rate)

if __name__ == "__main__":
    for rate in (0.1, 0.5):
        descent.submit(rate=rate).wait(show=False)
    table = meson.list_runs("descent", state="succeeded").table()
    best = meson.Run(table["loss.min"].idxmin())
    best.promote("descent@champion")
    print(best.params, meson.alias("descent@champion"))
