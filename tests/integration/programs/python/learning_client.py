#!/usr/bin/python3
"""The Python counterpart of learning_client.c, for test_learned_endpoints.py."""

import contextlib
import logging
import os
import sys

import quoral

TTL_S, WAIT_S = 9, 60


def say(line):
    """Writes the line at once, because two threads print."""
    os.write(1, line.encode() + b"\n")


def main():
    endpoints, name, *password = sys.argv[1:]
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format="%(message)s")
    with quoral.Client(endpoints, WAIT_S) as client:
        if password:
            with contextlib.suppress(quoral.Error):  # authentication is still disabled
                client.login("app", password[0])
        lease = client.lease(TTL_S)
        cache = client.prefix("/app/", lambda change: say("change %d %s" % (change.revision, change.key.decode())))
        service = client.service("app", "x", instance=name, ttl=TTL_S)
        lease.wait()
        cache.wait()
        if not service.wait():
            sys.exit("learning_client: not registered")
        say("ready")
        for line in sys.stdin:
            if line == "put\n":
                client.put("/app/" + name, "", lease)
                say("put ok")
            else:
                say("endpoints " + ",".join(client.endpoints))
        say("registered again %d times" % service.again)


if __name__ == "__main__":
    main()
