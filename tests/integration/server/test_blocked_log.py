"""A member whose log is not read keeps serving, accounts for every line, and can still exit."""

import contextlib
import json
import os
import select
import signal
import socket

import grpc
import pytest

from harness import resources, support
from harness.client import Client

DROPPED = "quoral_log_lines_dropped_total"
PUTS = 80  # of 80 KB each in the log, which exceeds the queue but not the rate limit


def nonblocking_pipe():
    return os.pipe2(os.O_NONBLOCK)


def journal_socket():
    return [end.detach() for end in socket.socketpair()]


def start(member, open_channel=os.pipe):
    """Sends stderr to a channel, and returns its reading end. The member's log file gets the same lines from stdout."""
    reader, writer = open_channel()
    resources.defer(lambda: os.close(reader))
    member.in_child.append(lambda: os.dup2(writer, 2))
    member.start()
    os.close(writer)
    return reader


@pytest.fixture
def member(new_member):
    return new_member("--warning-unary-request-duration=1ns", "--log-outputs=stdout,stderr", start=False)


def log_long_lines(member, count=PUTS):
    client = Client(member)
    for _ in range(count):
        client.put(b"\xff" * 16000)
        member.await_queued_log()
    support.wait_until("the healthy output has every line", lambda: len(member.log_entries("KV/Put")) == count)


def read_log(reader, until=None):
    """Reads to the end of the output, or until this text has arrived."""
    text = bytearray()
    with contextlib.suppress(OSError):  # a terminal ends with EIO
        while not (until and until in text[-70000:]):
            assert select.select([reader], [], [], support.PATIENCE_S)[0]
            if not (chunk := os.read(reader, 65536)):
                break
            text += chunk
    return bytes(text)


@pytest.mark.parametrize("open_channel", [os.pipe, nonblocking_pipe, journal_socket, os.openpty])
def test_a_blocked_output_drops_and_counts_lines(member, open_channel):
    reader = start(member, open_channel)
    log_long_lines(member)
    assert 0 < member.metric(DROPPED) < PUTS
    text = read_log(reader, until=b"dropped log lines")
    dropped = member.metric(DROPPED)
    member.process.terminate()
    entries = [json.loads(line) for line in (text + read_log(reader)).splitlines()]
    assert member.ends_within(support.PATIENCE_S)
    warnings = [entry["lines"] for entry in entries if entry["msg"].startswith("dropped log lines")]
    assert sum(warnings) == dropped
    assert len(entries) - len(warnings) + dropped == len(member.log_entries())
    assert entries[-1]["msg"] == "stopped"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGABRT])
def test_queued_lines_are_written_before_an_exit_or_a_crash(member, number):
    reader = start(member)
    log_long_lines(member, 10)
    process, member.process = member.process, None
    process.send_signal(number)
    assert read_log(reader).count(b"KV/Put") == 10
    assert process.wait(support.PATIENCE_S) == (0 if number == signal.SIGTERM else -number)


@pytest.mark.parametrize("number, status, reason", [(signal.SIGTERM, 0, b"received signal"),
                                                    (signal.SIGBUS, -signal.SIGBUS, b'"level":"fatal"')])
def test_the_reason_for_an_exit_reaches_a_pipe_that_is_read_only_afterwards(member, number, status, reason):
    reader = start(member)
    log_long_lines(member)
    process, member.process = member.process, None
    process.send_signal(number)
    assert process.wait(support.PATIENCE_S) == status
    assert reason in read_log(reader)


def test_an_output_that_stays_blocked_does_not_prevent_the_exit(member):
    start(member, journal_socket)
    log_long_lines(member, 10)
    assert member.terminate()[0] == 0
    assert member.log_entries("received signal")


@pytest.mark.hunt
def test_a_failed_assertion_ends_the_member_although_stderr_is_blocked(member, build, monkeypatch):
    if build.sanitizers:
        pytest.skip("sanitizers have an allocator of their own")
    library = build.test_program("libinject_fault.so")
    monkeypatch.setenv("QUORAL_WRAP", "env LD_PRELOAD=%s 'INJECT_FAULT=assert 1'" % library)
    start(member, journal_socket)
    log_long_lines(member, 10)
    with pytest.raises(grpc.RpcError):
        Client(member).put("large", b"x" * 1400000)
    assert member.process.wait(support.PATIENCE_S) == 128 + signal.SIGABRT
