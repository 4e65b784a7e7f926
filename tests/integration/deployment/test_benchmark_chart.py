"""Checks that the chart in docs/BENCHMARKS.md shows the figures in that page's tables."""

import os
import runpy

import pytest

from harness import support

pytestmark = pytest.mark.smoke


def test_chart_is_up_to_date():
    chart = runpy.run_path(os.path.join(support.ROOT, "tests", "bench", "chart.py"))
    page = chart["PAGE"].read_text("utf-8")
    assert all(chart["rates"](page, heading) for heading in chart["SECTIONS"]), "a headline table has no row to draw"
    assert chart["CHART"].read_text("utf-8") == chart["draw"](page), "run tests/bench/chart.py"
