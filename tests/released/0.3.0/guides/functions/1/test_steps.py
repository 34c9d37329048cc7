# file: test_steps.py
from steps import prepare, total


def test_total_is_the_sum_of_all_days():
    assert total(prepare("2026-11")) == 42
