"""Reloads /config/app between units of work, and keeps the last valid value (docs/guides/subscribe.md).

    QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 python3 config.py
"""

import time

import quoral


def parse(text: str) -> tuple[int, int]:
    values = dict(word.split("=") for word in text.split())
    return int(values["workers"]), int(values["timeout_s"])


with quoral.Client() as client:
    cache = client.key("/config/app").wait()
    config = None
    seen_revision = 0
    while True:
        kv = cache.snapshot().kv("/config/app")
        if kv and kv.mod_revision != seen_revision:
            seen_revision = kv.mod_revision
            try:
                config = parse(kv.text)
                print("revision", seen_revision, "applied:", *config)
            except (KeyError, ValueError) as error:
                print("revision", seen_revision, "rejected:", repr(error))
        time.sleep(0.1)  # do one unit of work here, if config is set
