#!/usr/bin/python3
"""Instances of a service that work by the number below /config/value, as service_follower.c, with the Python client.

    service_follower.py ENDPOINTS SERVICE NAME COUNT TTL_S     instances NAME-0, NAME-1, …

For test_applied.py. Prints "registered INSTANCE NUMBER" whenever one is registered as ready: by which number it works
then. For each line of its standard input prints "works by NUMBER", the lowest that any of them has.
"""

import sys
import time

import quoral

APPLYING_MAX_S = 0.02


class Follower:
    def __init__(self, client, service, instance, ttl):
        self.instance, self.number = instance, 0
        self.config = client.prefix("/config/", on_change=self.on_change)
        self.service = client.service(service, instance, instance=instance, ttl=ttl, follows=[self.config],
                                      on_state=self.on_state)

    def on_change(self, change):
        """It takes a moment to work by something else."""
        time.sleep(hash((self.instance, change.revision)) % 1000 / 1000 * APPLYING_MAX_S)
        self.number = int(change.kv.value) if change.kv else 0

    def on_state(self, state):
        if state == quoral.ServiceState.REGISTERED:
            print("registered %s %d" % (self.instance, self.number), flush=True)


def main():
    endpoints, service, name, count, ttl = sys.argv[1:]
    with quoral.Client(endpoints) as client:
        followers = [Follower(client, service, "%s-%d" % (name, i), int(ttl)) for i in range(int(count))]
        for _ in sys.stdin:
            print("works by %d" % min(follower.number for follower in followers), flush=True)


if __name__ == "__main__":
    main()
