"""Tests scans, updates, try-locks and denials in the cases that a healthy member does not produce."""

import ast
import inspect
import random
import unittest
from unittest import mock

import quoral
import quoral.aio
from no_member import NoMemberTest
from quoral import Code, _denied, _wire


class EverydayTest(NoMemberTest):
    def respond(self, responses):
        self.client._engine.run = mock.Mock(side_effect=responses)
        return self.client._engine.run

    def test_an_update_is_not_retried_after_an_unknown_outcome(self):
        run = self.respond([None, quoral.Outcome(False, 1, []), None, quoral.Error(Code.UNAVAILABLE, "lost", True)])
        self.assert_fails(Code.UNAVAILABLE, self.client.update, "k", lambda old: "v")
        self.assertEqual(run.call_count, 4)

    def test_a_delete_refuses_a_second_key(self):
        run = self.respond(lambda operation, timeout: operation.body)
        for delete in (self.client.delete, self.client.delete_all, quoral.delete, quoral.delete_all):
            for second in ("b", b"b", "", ["b", "c"], quoral.KeyValue(b"b", b"")):
                self.assertRaisesRegex(TypeError, r"several keys, use txn\(", delete, "a", second)
        run.assert_not_called()
        self.assertEqual([self.client.delete("a", flag) for flag in (1, 0, None)],
                         [quoral.delete("a", flag).body for flag in (True, False, False)])

    def test_endless_conflicts_end_an_update(self):
        self.respond(lambda operation, timeout: None if operation.is_read else quoral.Outcome(False, 1, []))
        self.assert_fails(Code.ABORTED, self.client.update, "k", lambda old: "v", timeout=0.05)

    def test_a_scan_shrinks_its_pages_survives_a_timeout_and_ends_at_a_restore(self):
        page = quoral.Found([quoral.KeyValue(b"k", b"")], 7, 100)
        run = self.respond([(page, 400000), quoral.Error(Code.DEADLINE_EXCEEDED, "late"), (page, 9), (page, 9)])
        scan = self.client.scan("k")
        next(scan)
        self.assert_fails(Code.DEADLINE_EXCEEDED, next, scan)
        next(scan)
        self.client._engine.session.history_changes += 1
        self.assert_fails(Code.ABORTED, next, scan)
        self.assertEqual([_wire.Message(call.args[0].body).number(3) for call in run.call_args_list], [4, 2, 1, 4])

    def test_an_unreachable_cluster_is_not_a_busy_lock(self):
        self.assert_fails(Code.DEADLINE_EXCEEDED, self.client.try_lock, "job", timeout=0.01)

    def test_a_put_refuses_a_lease_with_a_ttl(self):
        self.assert_fails(Code.INVALID_ARGUMENT, quoral.put, "k", "v", 7, ttl=5)

    def test_the_keys_of_a_request_are_found_and_damage_is_tolerated(self):
        rng = random.Random(1)
        for _ in range(2000):
            keys = [rng.randbytes(rng.randint(1, 200)) for _ in range(3)]
            txn = quoral.txn([quoral.key(keys[0]).exists], [quoral.txn([], [quoral.put(keys[1], "v", ttl=5)])],
                             [quoral.delete_all(keys[2])])
            self.assertEqual(list(_denied.keys_of(txn.method, txn.body)), keys)
            damaged = bytes(byte if rng.random() < 0.95 else rng.randrange(256) for byte in txn.body)
            self.assertTrue(all(key in damaged for key in _denied.keys_of(txn.method, damaged)))

    def test_type_checkers_see_every_option_of_bind_and_serve(self):
        for kind, bind in ((quoral.Client, quoral.Client.bind), (quoral.aio.Client, quoral.aio.Client._bind)):
            typed = {node.name: {one.arg for one in node.args.kwonlyargs}
                     for node in ast.parse(inspect.getsource(kind)).body[0].body if getattr(node, "decorator_list", 0)}
            for name in ("bind", "serve"):
                real = {one for method in (kind.service, bind, getattr(kind, name))
                        for one, given in inspect.signature(method).parameters.items()
                        if given.kind != given.POSITIONAL_ONLY}
                if name == "serve":  # it refuses the option that needs Service.applied
                    real.remove("applies_itself" if kind is quoral.Client else "follows")
                self.assertEqual(typed[name], real - {"self", "name", "socket", "handler", "options", "_extras",
                                                      "new_binding"})


if __name__ == "__main__":
    unittest.main()
