"""The JSON value that the library writes for an instance."""

import json
import unittest

from quoral import _instance


class InstanceValueTest(unittest.TestCase):
    def test_an_address_with_a_host_and_a_port_is_repeated_for_the_grpc_resolver(self):
        """tests/unit/messages/services/test_instance.c has the same cases."""
        for address, dialed in (("10.0.0.7:80", "10.0.0.7:80"), ("tcp://h-1:5555", "h-1:5555"),
                                ("http://[::1]:80/a?b", "[::1]:80"), ("ipc:///run/a:1", None), ("http://h/a:1", None),
                                ("tcp://*:5555", None), ("http://u:p@h:80", None), ("h:65536", None), ("h:1\n", None)):
            value = _instance.Value(address, {})
            self.assertEqual(json.loads(_instance.write(value)).get("Addr"), dialed, address)
            self.assertEqual(_instance.read(_instance.write(value)), value)

    def test_only_an_instance_that_takes_work_has_an_address_for_the_grpc_resolver(self):
        ready = _instance.Value("h:1", {})
        for text in (_instance.write(ready._replace(state="unready")), _instance.write(ready, is_paused=True),
                     _instance.write(ready._replace(state="draining")), _instance.write(ready._replace(weight=0))):
            self.assertNotIn("Addr", json.loads(text))
            self.assertEqual(_instance.read(text).address, "h:1")


if __name__ == "__main__":
    unittest.main()
