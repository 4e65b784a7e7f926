"""Tests which member lists keep a worker on loopback. test_client_scope.c has the same URLs."""

import math
import random
import unittest
from unittest import mock

from quoral import Code, Error, _scope, _wire

LOCAL = ["http://localhost:2379", "https://127.8.0.1:2380", "http://[::1]:2379", "http://[0:0::1]:1",
         "unix://localhost:1", "unixs:///run/member", "ipc://@member", "tcp://10.0.0.1:0;127.0.0.1:2381"]
REMOTE = ["http://10.0.0.1:2379", "http://0.0.0.0:2379", "http://[::]:2379", "http://127.example.com:2379",
          "http://localhost.example.com:2379", "http://unix:2379", "tcp://127.0.0.1:0;10.0.0.1:2381", "http://:2379",
          ""]
NAME, PEER, CLIENT = 2, 3, 4


def member(*fields: tuple[int, str]) -> bytes:
    return _wire.delimited(2, b"".join(_wire.delimited(field, text.encode()) for field, text in fields))


class ScopeTest(unittest.TestCase):
    def test_only_unix_sockets_localhost_and_loopback_addresses_are_local(self) -> None:
        self.assertEqual(list(filter(_scope.is_loopback, LOCAL + REMOTE)), LOCAL)

    def test_one_remote_url_of_any_member_decides_and_a_damaged_list_decides_nothing(self) -> None:
        rng = random.Random(1)
        for _ in range(2000):
            members = [[(rng.choice((PEER, CLIENT)), rng.choice(LOCAL + REMOTE[:2])) for _ in range(rng.randrange(3))]
                       for _ in range(rng.randrange(4))]
            urls = {url for fields in members for _, url in fields}
            response = b"".join(member((NAME, "http://name:1"), *fields) for fields in members)
            self.assertEqual(_scope.has_only_loopback(response), urls <= set(LOCAL) if urls else None)
            self.assertIsNone(_scope.has_only_loopback(response[:-1]))

    def test_it_asks_again_after_a_pause_until_it_has_an_answer(self) -> None:
        scope, session = _scope.Scope(), mock.Mock()
        outcomes = (Error(Code.DEADLINE_EXCEEDED, ""), b""), (None, b""), (None, member((PEER, LOCAL[0])))
        for number, outcome in enumerate(outcomes):
            now = number * _scope.RETRY
            self.assertEqual((scope.step(session, now), scope.is_loopback), (math.inf, None))
            call = session.call.call_args[0][0]
            call.error, call.answer = outcome
            call.on_done(call, now)
            self.assertEqual(scope.step(session, now), math.inf if call.answer else now + _scope.RETRY)
        self.assertEqual((scope.is_loopback, session.call.call_count), (True, 3))


if __name__ == "__main__":
    unittest.main()
