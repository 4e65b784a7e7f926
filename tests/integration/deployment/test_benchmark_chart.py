"""Checks that the chart in docs/BENCHMARKS.md shows the results stored in tests/bench/results.json."""

import json
import os
import runpy

import pytest

from harness import support

pytestmark = pytest.mark.smoke


@pytest.fixture
def chart():
    return runpy.run_path(os.path.join(support.ROOT, "tests", "bench", "chart.py"))


def test_chart_is_up_to_date(chart):
    stored = json.loads(chart["RESULTS"].read_text("utf-8"))
    for bars in chart["SECTIONS"].values():
        for _, row, measure in bars:
            assert all(chart["rounds"](stored, row, measure)), row + " was not measured on both systems"
    assert chart["CHART"].read_text("utf-8") == chart["draw"](stored), "run tests/bench/chart.py"


def test_merge_never_mixes_runs_in_a_row_or_versions_in_a_file(chart):
    stored = {"versions": {}, "results": {}}

    def merge(results, version="1.0.0", **options):
        chart["merge"](stored, {"versions": {"quorald": version}, "results": results,
                                "options": {**chart["FULL_SIZE"], **options}})

    both = {"quorald": {"rate": [9000, 1000, 2000]}, "etcd": {"rate": [400, 500, 900]}}
    merge({"put": both, "get": both})
    merge({"get": {"quorald": {"rate": [7]}}})
    with pytest.raises(ValueError, match="1.1.0"):
        merge({"get": both}, version="1.1.0")
    with pytest.raises(ValueError, match="default sizes"):
        merge({"get": both}, keys=1000)
    assert chart["table"](json.loads(chart["serialize"](stored))).splitlines()[2:] == [
        "| put | /s | 2,000 | 500 | 4 | 3 |", "| get | /s | 7 |  |  | 1 |"]
