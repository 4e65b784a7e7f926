"""The least time that a replicated write can take on this machine: `./dev bench timings floor`."""

import os
import socket
import statistics
import tempfile
import time

SAMPLES = 2000
ENTRY = b"x" * 384  # about the size of a log entry with a 256-byte value


def median_us(action):
    times = []
    for _ in range(SAMPLES):
        start = time.perf_counter()
        action()
        times.append(time.perf_counter() - start)
    return statistics.median(times) * 1e6


def sync_us(directory):
    """Like the WAL, this overwrites zeros, so that a sync allocates nothing."""
    with tempfile.TemporaryFile(dir=directory, buffering=0) as log:
        for _ in range(SAMPLES):
            log.write(bytes(len(ENTRY)))
        os.fsync(log)
        log.seek(0)
        return median_us(lambda: (log.write(ENTRY), os.fdatasync(log)))


def round_trip_us():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        child = os.fork()
        if child == 0:
            try:
                connection, _ = listener.accept()
                while data := connection.recv(len(ENTRY)):
                    connection.sendall(data)
            finally:
                os._exit(0)
        with socket.create_connection(listener.getsockname()) as connection:
            result = median_us(lambda: (connection.sendall(ENTRY), connection.recv(len(ENTRY), socket.MSG_WAITALL)))
    os.waitpid(child, 0)
    return result


def measure_floor(build):
    """a sync on the build directory's disk, and a TCP round trip between two processes"""
    sync, round_trip = sync_us(build.programs), round_trip_us()
    return {"write and sync, µs": sync, "round trip, µs": round_trip,
            "put to the leader (one sync and two round trips), µs": sync + 2 * round_trip,
            "put through a follower (one sync and three round trips), µs": sync + 3 * round_trip}
