"""The cases of growth.py for the Python client."""

import contextlib
import signal
from typing import Any, Callable

import quoral
from harness import resources
from trial import Trial

REPEATS = 50


def grow_python_cache(trial: Trial, size: int = 3000) -> None:
    """keys in a watch cache"""
    trial.fill((f"c/{i}", "v" * 100) for i in range(size))
    client = trial.python_client()
    with trial.step("load", "Python"):
        cache = client.prefix("c/").wait()
    for label, view in ("the cache", lambda: cache), ("a snapshot", cache.snapshot):
        with trial.step("one change, read from " + label, "Python", operations=REPEATS):
            for i in range(REPEATS):
                cache.wait(client.put(f"c/{i}", label).revision)
                assert view()[f"c/{i}"]


def grow_python_objects(trial: Trial, size: int = 50) -> None:
    """objects of one client"""
    kinds: dict[str, Callable[[quoral.Client, int], Any]] = {
        "leases": lambda client, _: client.lease(60), "caches": lambda client, i: client.prefix(f"c/{i}/"),
        "instances": lambda client, i: client.service("s", f"h:{i + 1}", ttl=60)}
    for kind, create in kinds.items():
        with contextlib.closing(trial.python_client()) as client:
            with trial.step("create " + kind, "Python"):
                objects = [create(client, i) for i in range(size)]
                for created in objects:
                    created.wait()
            with trial.step("one put beside " + kind, "Python", operations=REPEATS):
                for _ in range(REPEATS):
                    client.put("k", "v")


def grow_python_outage(trial: Trial, size: int = 1000) -> None:
    """puts during an outage"""
    client = trial.python_client()
    client.put("k", "v")
    trial.member.process.send_signal(signal.SIGSTOP)
    resources.defer(trial.member.process.send_signal, signal.SIGCONT)
    with trial.step("time out one by one", "Python"):
        futures = [client.begin(quoral.put("k", "v"), 4 + 3 * i / size) for i in range(size)]
        assert all(future.exception() for future in futures)
