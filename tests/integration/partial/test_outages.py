"""When a member has no leader or changes it, clientv3's unary calls succeed wherever they do with a real etcd."""

import itertools

import pytest

from harness import resources, support
from partial.clients import Clients
from partial.members import EtcdMembers
from partial.outages import COPIES, EVENTS, Case, run_event

PATIENT, REQUIRING_LEADER = ["long", "none"], ["hasleader-get", "hasleader-put"]


def cases(endpoints, deadlines, kinds):
    return set(itertools.starmap(Case, itertools.product(endpoints, deadlines, kinds)))


NOT_COMPARED = {
    # With either system, these calls succeed only if they happen to miss the election.
    "the leader and a follower lose power for 20 s": cases(["all"], PATIENT, ["hasleader-get"]),
    "the clients' member follows a paused leader": cases(["one", "all"], ["short", *PATIENT], REQUIRING_LEADER),
}


@pytest.fixture(scope="module")
def etcd():
    """It may need the machine's network to be built, so it is not a function's fixture."""
    return support.reference()[1]


@pytest.mark.hunt
@pytest.mark.parametrize("name", EVENTS)
def test_calls_succeed_wherever_they_do_with_etcd(etcd, new_clients, go, network, build, name):
    with resources.scope():
        goals = run_event(Clients(EtcdMembers(network, etcd, build.programs), go, None), EVENTS[name]).successes()
    assert goals[Case("one", "none", "get")] == COPIES, "the comparison needs an etcd that recovers"
    goals = {case: count for case, count in goals.items() if case not in NOT_COMPARED.get(name, ())}

    calls = run_event(new_clients(), EVENTS[name], goals)

    successes, results = calls.successes(), calls.results()
    worse = ["%s: %d instead of %d: %s" % (" ".join(case), successes[case], goals[case], results[case][-COPIES:])
             for case in sorted(goals) if successes[case] < goals[case]]
    assert not worse, "\n".join(worse)
    support.count("of %d compared calls, %d succeeded with etcd and %d with Quoral; %d cases were repeated" % (
        COPIES * len(goals), sum(goals.values()), sum(map(successes.get, goals)),
        sum(rounds > 1 for rounds in calls.rounds.values())))
