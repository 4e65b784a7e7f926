"""Helpers that several storage tests share."""

from harness import support


class LimitedServer(support.Server):
    """A member that can allocate at most 256 MiB. Thread stacks count in full, so they are small."""

    def command(self):
        return ["prlimit", "--data=%d" % (256 << 20), "--stack=%d" % (1 << 20), "--", *super().command()]


def starts(server):
    """Starts the server. Returns True when it is ready, or False if it exits instead."""
    def is_ready():
        return any(text in server.log_since_start() for text in support.READY)

    server.start(wait=False)
    support.wait_until(server.label + " is ready or has exited", lambda: is_ready() or not server.alive(),
                       interval=0.003)
    return is_ready()


def expect_fatal_exit(server, *texts):
    """Waits until the server exits with status 1 and a fatal message that contains these texts."""
    assert server.ends_within(support.PATIENCE_S), server.label + " keeps running"
    code, server.process = server.process.returncode, None
    message = " ".join(server.log_fatal())
    assert code == 1 and message
    for text in texts:
        assert text in message
