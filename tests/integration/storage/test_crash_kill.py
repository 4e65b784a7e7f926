"""kill -9 at random moments under load: what was acknowledged is there, no revision is used twice.

A kill counts only with at least 1,000 acknowledged writes since the last one. In the first round, and in a fifth of the
others, the restart itself is killed as well, at a random moment of the recovery.
"""

import random
import signal
import time

import pytest

from harness.load import Ledger, Load

MINIMUM = 1000
FLAGS = ["--snapshot-count=2000"]  # entries between two flushes of the store, so that many kills fall into one


def one_round(server, ledger, rng, number):
    """Load, kill, restart, check."""
    load = Load(server.client_port, "r%d" % number, rng.randrange(2 ** 32)).start()
    load.wait_for(MINIMUM)
    time.sleep(rng.random() * 0.15)
    assert server.kill() == -signal.SIGKILL
    load.join()
    kills_recovery = number == 0 or rng.random() < 0.2
    while kills_recovery:
        server.start(wait=False)
        time.sleep(rng.random() * 0.1)
        assert server.kill() == -signal.SIGKILL
        kills_recovery = rng.random() < 0.2
    server.start()
    ledger.check(server.target, load)


@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan
def test_acknowledged_writes_survive_a_kill(new_member, directory, seed):
    server, ledger, rng = new_member(*FLAGS, data_dir=directory + "/data"), Ledger(), random.Random(seed)
    for number in range(3):
        one_round(server, ledger, rng, number)


@pytest.mark.hunt
def test_acknowledged_writes_survive_many_kills_and_compactions(new_member, directory, seed, scale):
    server, ledger, rng = new_member(*FLAGS, data_dir=directory + "/data"), Ledger(), random.Random(seed + 1)
    for number in range(scale(12, hunt=60)):
        one_round(server, ledger, rng, number)
        if number % 5 == 4:
            ledger.tidy(server.target)
