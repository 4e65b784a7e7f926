"""Tests which refusals end a secured worker, like libquoral's test_client_callers.c."""

import unittest
from unittest import mock

from quoral import _guard, _pb, _wire
from quoral._call import Call
from quoral.errors import Code, Error

CALLER = _wire.delimited(_pb.NATIVE_CALLER_CURVE_KEY, bytes(32)) + _wire.delimited(_pb.NATIVE_CALLER_USER, b"shop")


class CallersTest(unittest.TestCase):
    def react(self, callers, history_changes, code):
        call = Call("", b"", None)
        call.answer = _wire.delimited(_pb.NATIVE_CALLERS_RESPONSE_CALLERS, CALLER)
        call.error = Error(code, "no") if code else None
        with mock.patch.object(_guard.logger, "warning") as warning:
            try:
                if callers.refresh(call, history_changes):
                    return "accepts"
            except Error:
                return "stops"
        return "admits nobody" if not callers.users else "warns" if warning.called else "keeps its list"

    def expect(self, *steps):
        callers = _guard.Callers("resize")
        self.assertEqual([self.react(callers, *step[:2]) for step in steps], [step[2] for step in steps])

    def test_a_first_refusal_is_final(self):
        self.expect((1, Code.UNAVAILABLE, "admits nobody"), (2, Code.UNAUTHENTICATED, "stops"))
        self.expect((0, Code.FAILED_PRECONDITION, "stops"))

    def test_a_later_refusal_is_final_only_in_the_history_that_accepted_the_worker(self):
        self.expect((0, Code.OK, "accepts"),
                    (0, Code.UNAVAILABLE, "keeps its list"),
                    (0, Code.FAILED_PRECONDITION, "keeps its list"),
                    (1, Code.UNAVAILABLE, "keeps its list"),
                    (1, Code.UNAUTHENTICATED, "warns"),
                    (1, Code.PERMISSION_DENIED, "keeps its list"),
                    (2, Code.FAILED_PRECONDITION, "warns"),
                    (3, Code.OK, "accepts"),
                    (3, Code.UNAUTHENTICATED, "stops"))

    def test_a_history_that_keeps_refusing_ends_the_list(self):
        self.expect((0, Code.OK, "accepts"),
                    (1, Code.UNAUTHENTICATED, "warns"),
                    *[(1, Code.UNAUTHENTICATED, "keeps its list")] * (_guard.REFUSALS_MAX - 2),
                    (1, Code.UNAUTHENTICATED, "admits nobody"),
                    (2, Code.OK, "accepts"))


if __name__ == "__main__":
    unittest.main()
