"""Resolves host names in the background. Keep it equal to the C library's client_lookup_shell.

libzmq must never get a name, because it would resolve it on its I/O thread, and stall every connection of the context.

The process runs at most one query per name, and keeps the answer even if no caller needs it any more. Every lookup
asks again, because another machine may have taken over the address. It uses the last answer if the name server is slow
or fails. That answer is dropped when the name server replies that the name is gone.
"""

from __future__ import annotations

import codecs
import contextlib
import ipaddress
import os
import re
import socket
import threading
import time
import weakref
from typing import Callable, Dict, List

from ._process import process_lock

NAMES_MAX = 1024
THREADS_MAX = 256  # enough for the members and all connections of a pool
PATIENCE = 0.1  # seconds that a query may take before lookups use the last answer
FORK_WAIT = 0.25  # a query that is older than this waits for the network, and holds no lock meanwhile
FORK_POLL = 0.001
NO_SUCH_NAME = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))

pid = os.getpid()  # the process that `lock` and `queries` belong to
lock = threading.RLock()
answers: Dict[str, List[str]] = {}  # the oldest first
queries: Dict[str, Query] = {}  # those that are running

codecs.lookup("idna")  # getaddrinfo would import it in the background, and a fork could inherit the held import lock


def before_fork() -> None:
    """Lets new queries finish and keeps others from starting, because a child would inherit the resolver's locks."""
    end = time.monotonic() + 2 * FORK_WAIT
    reset()
    lock.acquire()
    while any(time.monotonic() < min(query.started_at + FORK_WAIT, end) for query in queries.values()):
        lock.release()
        try:
            time.sleep(FORK_POLL)
        finally:
            lock.acquire()


def reset() -> None:
    """A forked child has none of its parent's threads, so nothing would finish their queries."""
    global lock, queries, pid
    if pid == os.getpid():
        return
    with process_lock():
        if pid != os.getpid():
            lock, queries, pid = threading.RLock(), {}, os.getpid()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=before_fork, after_in_parent=lambda: lock.release(), after_in_child=reset)


def name_in(url: str) -> str:
    """Returns the host of tcp://[SOURCE;]HOST:PORT if it is a name, and otherwise an empty string."""
    found = re.fullmatch(r"tcp://(?:.*;)?\[?([\w.%-]+)\]?:[0-9]+", url, re.ASCII)
    host = found[1] if found else ""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return host
    return ""


class Query:
    """One call of getaddrinfo, and the lookups that wait for it."""

    def __init__(self, name: str):
        self.name, self.is_slow, self.started_at = name, False, time.monotonic()
        self.waiting: weakref.WeakSet[Lookup] = weakref.WeakSet()
        threading.Thread(target=self._run, name="quoral-lookup", daemon=True).start()

    def _use_last_answer(self) -> None:
        with lock:
            self.is_slow = True
            woken = [lookup for lookup in self.waiting if not lookup.is_patient and lookup.finish(self.name)]
        for lookup in woken:
            lookup.wake()

    def _resolve(self) -> str:
        """Updates the name's answer. Returns the error, if there is one."""
        try:
            found = socket.getaddrinfo(self.name, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            if isinstance(error, socket.gaierror) and error.errno in NO_SUCH_NAME:
                with lock:
                    answers.pop(self.name, None)
            return str(error)
        with lock:
            answers.pop(self.name, None)
            answers[self.name] = sorted(dict.fromkeys(str(item[4][0]) for item in found), key=lambda host: ":" in host)
            if len(answers) > NAMES_MAX:
                del answers[next(iter(answers))]
        return ""

    def _run(self) -> None:
        timer, error = threading.Timer(PATIENCE, self._use_last_answer), ""
        if self.name in answers:
            with contextlib.suppress(RuntimeError):  # no thread can be started, so the lookups wait
                timer.start()
        try:
            error = self._resolve()
        finally:
            timer.cancel()
            with lock:
                del queries[self.name]
                woken = [lookup for lookup in self.waiting if lookup.finish(self.name, error)]
            for lookup in woken:
                lookup.wake()


class Lookup:
    """Turns an endpoint into numeric ones. It may be abandoned at any time.

    When `is_done` is true, `urls` has the result, or `error` says why it is empty. IPv4 addresses come first, because
    ZeroMQ sockets bind only those by default. Unless the lookup is done at once, another thread then calls `wake`. A
    patient lookup waits for the name server however slow it is.
    """

    def __init__(self, url: str, wake: Callable[[], None] = lambda: None, is_patient: bool = False):
        name = name_in(url)
        self.wake, self.is_patient = wake, is_patient
        self.urls, self.error, self.is_done = [url], "", not name
        if name:
            self._join(name)

    def _join(self, name: str) -> None:
        reset()  # uWSGI forks without running the hooks
        with lock:
            if name not in queries and len(queries) < THREADS_MAX:
                with contextlib.suppress(RuntimeError):  # out of threads, or the interpreter is exiting
                    queries[name] = Query(name)
            if name not in queries:
                self.finish(name, "no thread is available")
            elif queries[name].is_slow and not self.is_patient:
                self.finish(name)
            else:
                queries[name].waiting.add(self)

    def finish(self, name: str, error: str = "") -> bool:
        """Takes the name's last answer. Requires the lock. Returns false if the lookup was already done."""
        if self.is_done:
            return False
        head, _, port = self.urls[0].rpartition(":")
        prefix = head.rpartition(name)[0].rstrip("[")
        self.urls = [("%s[%s]:%s" if ":" in host else "%s%s:%s") % (prefix, host, port)
                     for host in answers.get(name, ())]
        self.error, self.is_done = error, True
        return True
