"""Long-running quoralctl commands."""

from harness import support
from harness.program import Program


def with_errors(*command):
    """A Program whose output includes stderr."""
    return Program("sh", "-c", 'exec "$@" 2>&1', "sh", *command)


def has_exited(pid):
    """Zombies count, because a container may have no process that reaps them."""
    return not support.thread_states(pid) - {"Z"}
