# file: forecast.py
from meson import workflow
from steps import choose, prepare, train

@workflow
def forecast():
    models = train.partial(sales=prepare()).map(lag=[1, 2, 7])
    return choose(models)
