@meson.workflow
def pipeline():
    meson.Script("prepare.py", data=["data/raw"])()
    meson.Script("train.py", resources={"gpus": 1, "mem": "8g"})()
    return meson.Script("evaluate.py")()
