"""A data directory that a released server has just written under load opens in this version with nothing lost.

test_samples.py opens a small stored directory of every release. These tests add what needs the released program: more
data, different data for each seed, and a crash at a random moment.
"""

import random
import time

import pytest

from harness import contents, released
from harness.client import Client
from harness.load import Ledger, Load

WRITES = 2000
INTERRUPTED_STARTS = 4

pytestmark = pytest.mark.parametrize("name", released.LIVE)


def start_load(member, name, rng, count=WRITES):
    """Returns a running load once `count` of its writes are acknowledged."""
    load = Load(member.client_port, name, rng.randrange(2 ** 32), value_bytes=(20, 1000)).start()
    load.wait_for(count)
    return load


def run_load(member, name, rng, count=WRITES):
    load = start_load(member, name, rng, count)
    load.stop()
    load.join()
    return load


def start_filled(new_member, version, rng):
    """Returns a released member, with some data in tables and some only in its log, and a description of the data."""
    member = new_member("--snapshot-count=500", binary=version.server)
    compacted = contents.fill(member, version.level, rng, large=rng.randbytes(1 << 20))
    run_load(member, "old", rng)
    return member, contents.describe(Client(member), version.level, compacted)


def current_ledger(client, compacted=0):
    """A ledger of the current keys, against which later writes are checked."""
    response = client.range("", prefix=True)
    ledger = Ledger()
    ledger.base, ledger.compacted = response.header.revision, compacted
    ledger.state = {pair.key: (pair.value, pair.mod_revision) for pair in response.kvs}
    return ledger


def verify_writable(member, revision, rng):
    client = Client(member)
    contents.verify_writable(client, revision)
    current_ledger(client).check(member.target, run_load(member, "new", rng, 100))


def test_data_opens_after_a_clean_shutdown(build, new_member, seed, name):
    rng = random.Random(seed)
    member, expected = start_filled(new_member, released.version(name), rng)
    member.binary = build.server
    for _ in range(2):  # the second start finds whatever the first one has migrated
        member.terminate()
        contents.verify(member.start(), expected, has_checkpoints=False)
    verify_writable(member, expected["revision"], rng)


def test_data_opens_after_a_crash_and_interrupted_first_starts(build, new_member, seed, scale, name):
    version, rng = released.version(name), random.Random(seed)
    for _ in range(scale(1, hunt=3)):
        member, expected = start_filled(new_member, version, rng)
        ledger = current_ledger(Client(member), expected["compacted"])
        load = start_load(member, "killed", rng)
        member.kill()
        load.join()
        member.binary = build.server
        for _ in range(INTERRUPTED_STARTS):
            member.start(wait=False)
            time.sleep(rng.random() * 0.2)  # any moment is valid
            member.kill()
        ledger.check(member.start().target, load)
        contents.verify(member, expected, has_checkpoints=False)
        verify_writable(member, ledger.base, rng)
        member.kill()
