"""Tests the rate limit of a worker's "failing" field, as test_client_failing.c does for libquoral."""

import math
import unittest

from quoral import Code
from quoral._failing import GAP, STREAK, Failing


class FailingTest(unittest.TestCase):
    def test_a_flapping_worker_changes_its_report_once_per_gap(self):
        failing = Failing()
        for now in range(int(GAP)):
            for _ in range(2 * STREAK):
                failing.note(Code.INTERNAL)
            self.assertEqual(failing.step(now), (True, math.inf))
            failing.note(Code.NOT_FOUND)
            self.assertEqual(failing.step(now), (True, GAP))
        self.assertEqual(failing.step(GAP), (False, math.inf))


if __name__ == "__main__":
    unittest.main()
