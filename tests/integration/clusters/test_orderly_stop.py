"""While a quorum remains, stopping a member with SIGTERM costs its clients nothing."""

import collections
import os
import time

import pytest

from harness import program, released, support
from partial.clients import Clients, Recorded
from partial.members import Members

TTL_S = 60


def add_libraries(clients, label, endpoints, **environment):
    urls = ["tcp://%s:2381" % member.host for member in endpoints]
    paths = {"C": os.path.join(clients.members.programs, "tests", "integration", "failover_clients"),
             "Python": program.python_program("failover_clients")}
    return [clients.add(Recorded(language + label, ["put", "cache", "watch"], [path, urls[0], language + label, TTL_S],
                                 QUORAL_CREDENTIALS=str(clients.members.credentials), PUT_INTERVAL_US="5000",
                                 QUORAL_NATIVE_ENDPOINTS=",".join(urls), **environment))
            for language, path in paths.items()]


def quoralctl(members, endpoints, *words):
    return [os.path.join(members.programs, "quoralctl"), "--credentials=%s" % members.credentials,
            "--endpoints=" + ",".join(member.public_url for member in endpoints), *words]


def stop(member):
    status, seconds = member.terminate()
    print("%s stopped in %.3f s" % (member.label, seconds))
    assert status == 0, member.tail()


def wait_for_puts(writers):
    since = time.monotonic()
    for writer in writers:
        support.wait_until(writer.name + " writes", lambda: any(put.revision for put in writer.records("put", since)),
                           interval=0.1)


def restart(members, writers, count):
    """Restarts the leader and each member alternately. Returns the errors of each writer that had any."""
    wait_for_puts(writers)
    since = time.monotonic()
    for number in range(count):
        member = members.all[number // 2 % len(members.all)] if number % 2 else members.in_role("leader")
        stop(member)
        member.start(wait=False)
        members.wait_ready()
        wait_for_puts(writers)
    errors = {}
    for writer in writers:
        puts = writer.records("put", since)
        errors[writer.name] = collections.Counter(put.detail for put in puts if not put.revision)
        print("%s: %d puts, the slowest in %.2f s, errors: %s"
              % (writer.name, len(puts), max(put.ended - put.began for put in puts), dict(errors[writer.name])))
    return {name: counts for name, counts in errors.items() if counts}


@pytest.fixture
def clients(go, network, build):
    return Clients(Members(network, build.server, build.programs).start().wait_ready(), go, TTL_S)


@pytest.mark.parametrize("count", [2, pytest.param(100, marks=pytest.mark.hunt)])
def test_restarts_fail_no_request(clients, count):
    members = clients.members
    writers = [*add_libraries(clients, "", members.all), clients.add_requests(rate=100)]
    clients.wait_until_current(members.all[0])
    registrations = members.registrations(members.all[0])
    assert restart(members, writers, count) == {}
    clients.wait_until_current(members.all[0])
    assert members.registrations(members.all[0]) == registrations


@pytest.mark.hunt
@pytest.mark.parametrize("endpoint_count", [3, 1])
def test_other_clients_survive_restarts(clients, endpoint_count, tmp_path):
    """Prints the errors of the clients for which nothing is promised."""
    members = clients.members
    endpoints = members.all[:endpoint_count]
    old = released.version(released.OLDEST_LIVE, "quoral")
    plain, hosts = program.python_program("plain_writer"), ",".join(member.host for member in endpoints)
    writers = [*add_libraries(clients, "", endpoints), clients.add_requests(50, endpoints),
               *add_libraries(clients, "-" + old.name, endpoints, LD_LIBRARY_PATH=os.path.dirname(old.library),
                              PYTHONPATH=os.path.join(old.source, "client", "python", "src")),
               *(Recorded(kind, ["put"], [plain, kind, hosts, members.tls]) for kind in ("grpcio", "http")),
               Recorded("quoralctl", ["put"], [plain, "command", *quoralctl(members, endpoints, "put", "k", "v")])]
    lease = members.insist(members.all[0], "lease", "grant", "3600")["ID"]
    members.insist(members.all[0], "put", "--lease=%x" % lease, "job/holder", "")
    waiter = support.spawn(quoralctl(members, endpoints, "lock", "--ttl=%d" % TTL_S, "job", "true"))
    with open(tmp_path / "watch", "w") as output:
        support.spawn(quoralctl(members, endpoints, "watch", "--rev=1", "job/holder"), stdout=output)
    errors = restart(members, writers, 24)
    assert not errors.keys() & {language + label for language in ("C", "Python") for label in ("", "-" + old.name)}
    assert waiter.poll() is None
    members.insist(members.all[0], "del", "job/holder")
    assert waiter.wait(support.PATIENCE_S) == 0
    support.wait_until("the watch sees the deletion", lambda: "DELETE" in (tmp_path / "watch").read_text())


@pytest.mark.parametrize("rounds", [1, pytest.param(25, marks=pytest.mark.hunt)])
def test_two_leaders_of_five_hand_over_in_turn(network, build, rounds):
    """The second leader has just heard from the member that stopped first, which is a follower in odd rounds."""
    members = Members(network, build.server, build.programs, 5).start()
    for number in range(rounds):
        members.wait_ready()
        support.wait_until("all vote", lambda: not any(each.metric("etcd_server_is_learner") for each in members.all))
        first = members.in_role("follower" if number % 2 else "leader")
        stop(first)
        running = members.others(first)
        members.insist(running[0], "put", "k", "v")
        second, = (member for member in running if member.metric("etcd_server_is_leader"))
        running.remove(second)

        def transfers():
            return sum(len(member.log_entries("election for a leadership transfer")) for member in running)

        before = transfers()
        stop(second)
        support.wait_until("a running member has taken over", lambda: transfers() > before)
        for member in (first, second):
            member.start(wait=False)
