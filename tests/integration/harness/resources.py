"""Tracks what a test has started or created, so that it is cleaned up however the test ends.

Each test has a scope, and so has each module, for the fixtures that its tests share. A resource belongs to the scope
that is innermost when the resource is created. Outside pytest (the benchmarks) the caller cleans up.
"""

import contextlib


class Scope(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.servers = []


_scopes = [Scope()]


@contextlib.contextmanager
def scope():
    _scopes.append(Scope())
    try:
        with _scopes[-1]:
            yield
    finally:
        _scopes.pop()


@contextlib.contextmanager
def outer_scope():
    """What a test creates inside this block belongs to its module, so that later tests can use it too."""
    inner = _scopes.pop()
    try:
        yield
    finally:
        _scopes.append(inner)


def defer(function, *arguments, **keywords):
    """Calls the function when the current scope ends. Deferred calls run in reverse order."""
    _scopes[-1].callback(function, *arguments, **keywords)


def add_server(server):
    """Registers an object with `label` and `log_path`, whose log is shown if a test fails."""
    _scopes[-1].servers.append(server)


def servers():
    return [server for each in _scopes for server in each.servers]
