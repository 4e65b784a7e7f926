"""Restores a day of increments in little memory. The test writes them itself, following messages/backup.proto."""

import datetime
import hashlib
import os
import pathlib
import random
import re
import signal
import struct

import pytest

from conditions import tight_memory
from harness import stores, support
from harness.client import Client
from harness.program import Program

INCREMENTS, INTERVAL_MS = 17280, 5000
PUTS, VALUE_BYTES, KEYS = 10, 3200, 500  # PUTS is per increment
NAME_TIME = "%Y%m%dT%H%M%S.%f"


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def sized(data):
    return varint(len(data)) + data


def message(fields):
    return b"".join(varint(number << 3) + varint(value) if isinstance(value, int)
                    else varint(number << 3 | 2) + sized(value) for number, value in fields.items())


def block(rows):
    """Returns the size, and an LZ4 block that has only literals."""
    whole, rest = divmod(len(rows) - 15, 255)
    return varint(len(rows)) + b"\xf0" + b"\xff" * whole + bytes([rest]) + rows


def extend_chain(full, chance):
    """Writes the increments after a full snapshot, and returns each key's last value and version."""
    _, revision, began = full.stem.split("-")
    revision, when = int(revision), datetime.datetime.strptime(began, NAME_TIME + "%z")
    digest, latest, created = full.read_bytes()[-32:], {}, {}
    for number in range(1, INCREMENTS + 1):
        when += datetime.timedelta(milliseconds=INTERVAL_MS)
        time_ms, rows = round(when.timestamp() * 1000), b""
        for _ in range(PUTS):
            revision += 1
            key, value = b"key/%d" % chance.randrange(KEYS), chance.randbytes(VALUE_BYTES)
            latest[key] = value, latest.get(key, (b"", 0))[1] + 1
            kv = message({1: key, 2: created.setdefault(key, revision), 3: revision, 4: latest[key][1], 5: value})
            rows += sized(struct.pack(">qcq", revision, b"_", 0)) + sized(kv) + sized(message({1: time_ms}))
        description = message({2: revision, 3: time_ms, 4: time_ms, 6: revision - PUTS})
        content = message({1: b"quoral increment 1", 2: description, 3: digest, 5: block(rows)})
        digest = hashlib.sha256(content).digest()
        name = "%05d-%d-%sZ.inc" % (number, revision, when.strftime(NAME_TIME)[:-3])
        full.with_name(name).write_bytes(content + digest)
    return latest


def evict(files):
    """Drops files from the page cache, so that their pages count against the next reader's limit."""
    os.sync()
    for path in files:
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@pytest.mark.hunt
@pytest.mark.long
def test_a_day_of_increments_is_restored_in_bounded_memory(build, ctl, new_cluster, seed):
    assert INCREMENTS * PUTS * VALUE_BYTES > 2 * tight_memory.LIMIT_BYTES
    limit = [] if build.sanitizers else tight_memory.new_limit().wrapper
    backups = pathlib.Path(support.scratch("chain"))
    follower = Program(*ctl.command, "backup", "follow", str(backups), "--interval=1m")
    support.wait_until("the snapshot exists", lambda: list(backups.glob("*/*/*.db")))
    follower.signal(signal.SIGTERM)
    follower.wait()
    full, = backups.glob("*/*/*.db")
    latest = extend_chain(full, random.Random(seed))
    evict(full.parent.iterdir())

    member, = new_cluster(size=1, join=True, start=False, directory=support.scratch("restored")).members
    done = stores.run(*limit, "prlimit", "--nofile=1024", build.server, "restore", str(backups), *member.command()[1:])
    for verb in "Checked", "Read":
        assert len(re.findall(r"%s \d+ of %d " % (verb, INCREMENTS + 1), done.stdout + done.stderr)) >= 10
    assert {kv.key: (kv.value, kv.version) for kv in Client(member.start()).range("", prefix=True).kvs} == latest
