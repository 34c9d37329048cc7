# file: test_pipeline.py
from pipeline import fit, train


def test_constant_sales_are_predicted():
    assert fit([2.0] * 10, window=3)["error"] == 0


def test_workflow_compares_all_windows():
    run = train.local()
    assert len(run["fit"].rows()) == 3
    assert run["best"].result["error"] < 2


test_constant_sales_are_predicted()
test_workflow_compares_all_windows()
