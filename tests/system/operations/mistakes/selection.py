"""A training that selects its best epoch. The parameter `mistake` plants one of those that public projects report."""

import json

import meson

EPOCHS = 12


def load(folder, mistake):
    files = sorted(folder.glob("epoch-*"), key=str if mistake == "text-order" else lambda it: int(it.name[6:]))
    fresh = {"epoch": 0, "weight": 10.0, "rate": 0.3, "lowest": 1e9, "best": 0, "waited": 0, "average": 0.0}
    state = json.loads(files[-1].read_text()) if files else dict(fresh)
    forgotten = {"schedule": "rate", "best-score": "lowest", "patience": "waited", "average": "average"}.get(mistake)
    if forgotten:
        state[forgotten] = fresh[forgotten]
    return state


@meson.step(retries=0)
def fit(mistake: str) -> dict:
    folder = meson.checkpoint_dir()
    state = load(folder, mistake)
    history = folder / "history.csv"
    # The rows after the checkpoint are written again.
    rows = history.read_text().splitlines(keepends=True) if history.exists() else []
    rows = [it for it in rows if int(it.split(",")[0]) <= state["epoch"]]
    history.write_text("".join({"overwritten": [], "doubled-rows": rows + rows[-1:]}.get(mistake, rows)))
    if mistake != "unset":
        loss = state.get("loss")
    while state["epoch"] < EPOCHS:
        state["epoch"] += 1
        if mistake == "notice" and meson.must_stop():
            (folder / f"epoch-{state['epoch']}").write_text(json.dumps(state))
            meson.checkpoint()
        state["weight"] *= 1 - state["rate"]
        state["rate"] *= 0.9
        state["average"] = 0.8 * state["average"] + 0.2 * state["weight"]
        loss = state["loss"] = 1 + (state["epoch"] - 8) ** 2 / 50
        state["waited"] += 1
        if loss < state["lowest"]:
            state.update(lowest=loss, best=state["epoch"], waited=0)
        meson.log(step=state["epoch"], weight=state["weight"])
        with history.open("a") as file:
            file.write(f"{state['epoch']},{loss}\n")
        (folder / f"epoch-{state['epoch']}").write_text(json.dumps(state))
        meson.checkpoint()
    result = {name: state[name] for name in ("weight", "best", "waited", "average")}
    return {**result, "loss": loss, "history": history}


@meson.workflow
def selection(mistake: str = ""):
    return fit(mistake)
