"""A pool avoids a worker whose handler keeps failing, and no healthy one. The real cores run on virtual time."""

import collections
import unittest

from pool_model import Model
from quoral import Code


def fail(model, names, code=Code.UNKNOWN, when=lambda request: True):
    for name in names:
        model.workers[name].error = lambda request: code if when(request) else 0


def shares(model, count):
    """Makes quick requests one at a time, and counts them by worker."""
    found = collections.Counter()
    for _ in range(count):
        request = model.submit(0.0001)
        model.run()
        found.update(request.runs)
    return found


def failed(requests):
    return sum(bool(request.error) for request in requests) / len(requests)


class Outliers(unittest.TestCase):
    def test_broken_worker_fails_few_requests_and_is_used_again_when_it_recovers(self):
        model = Model(3)
        fail(model, "a")
        for _ in range(4):
            model.loop(60, 0.1)
        model.run()
        self.assertLess(failed(model.requests[:300]), 0.05)
        self.assertLess(failed(model.requests), 0.01)
        fail(model, "a", Code.OK)
        model.submit(0.1, after=30)
        self.assertAlmostEqual(shares(model, 30)["a"], 10, delta=1)

    def test_hung_worker_is_no_reason_to_avoid_those_that_have_recovered(self):
        for outage in (2, 4, 17):
            model = Model(3, pools=2)
            shares(model, 30)
            model.submit(3600, timeout=1, pool=1)
            model.run()
            end = model.now + outage
            fail(model, "abc", when=lambda _: model.now < end)
            requests = [model.submit(0.01, timeout=5, after=i / 10) for i in range(400)]
            model.run()
            later = [request for request in requests if request.began > end]
            self.assertEqual(failed(later), 0)
        self.assertLess(max(request.ended - request.began for request in later), 0.5)

    def test_request_that_would_expire_goes_to_an_avoided_worker(self):
        model = Model(2)
        fail(model, "a")
        shares(model, 20)
        fail(model, "a", Code.OK)
        model.submit(10)
        model.submit(0.01, after=0.1)
        urgent = model.submit(0.2, timeout=0.5, after=0.3)
        model.run()
        self.assertEqual((urgent.runs, urgent.error), (["a"], None))

    def test_broken_worker_does_not_get_a_backlog_that_the_others_can_finish(self):
        for seconds in (0.1, 1):
            model = Model(3)
            fail(model, "a")
            for i in range(300):
                model.submit(seconds, timeout=180 * seconds, after=i / 100)
            model.run()
            self.assertLess(failed(model.requests), 0.05)

    def test_deliberate_errors_do_not_count(self):
        for code in Code:
            model = Model(2)
            fail(model, "a", code)
            is_fault = code.name in ("UNKNOWN", "INTERNAL", "UNAVAILABLE", "DATA_LOSS")
            self.assertEqual(shares(model, 20)["a"], 4 if is_fault else 10, code)

    def test_outliers_are_readmitted_when_the_others_fail_too(self):
        model = Model(3)
        fail(model, "ab")
        self.assertEqual(shares(model, 100)["c"], 92)
        fail(model, "c")
        self.assertAlmostEqual(shares(model, 300)["c"], 100, delta=2)

    def test_failing_zone_is_left_unless_the_other_has_failed_recently(self):
        model = Model(2)
        model.pools[0].links["b"].rank += 1
        fail(model, "a")
        self.assertEqual(shares(model, 100)["a"], 32)
        fail(model, "b")
        self.assertEqual(shares(model, 100)["b"], 15)
        fail(model, "b", Code.OK)
        model.submit(0.1, after=30)
        model.run()
        self.assertEqual(shares(model, 100)["a"], 0)

    def test_broken_worker_is_found_among_bad_requests(self):
        model = Model(3)
        fail(model, "a")
        fail(model, "bc", when=lambda _: model.chance.random() < 0.1)
        for _ in range(4):
            model.loop(30, 0.1)
        model.run()
        self.assertLess(sum(request.runs == ["a"] for request in model.requests), 0.05 * len(model.requests))

    def test_requests_that_fail_everywhere_cost_little_capacity(self):
        def work(share, code):
            model = Model(4)
            fail(model, "abcd", code, lambda _: model.chance.random() < share)
            for _ in range(8):
                model.loop(10, 0.1)
            model.run()
            return model.useful_seconds(0, 10)[0]

        for share in (0.1, 0.3, 0.5, 0.8):
            self.assertGreater(work(share, Code.UNKNOWN), 0.95 * work(share, Code.NOT_FOUND), share)

    def test_thread_that_repeats_a_bad_request_does_not_starve_the_others(self):
        model = Model(4)
        fail(model, "abcd", when=lambda request: request.kind == "bad")
        model.loop(5, 0, kind="bad")
        for _ in range(3):
            model.loop(5, 0.1)
        model.run()
        self.assertGreater(model.useful_seconds(0, 5)[0], 0.9 * 3 * 5)


if __name__ == "__main__":
    unittest.main()
