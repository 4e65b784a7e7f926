"""What `quoralctl service` reports about a service that cannot take work."""

import pytest

from services.world import World


@pytest.fixture
def world(build, new_cluster):
    return World(build, new_cluster("--native-progress-interval=100ms", zeromq=True, size=1))


def test_list_warns_or_fails_without_a_ready_instance(world):
    def listed(*flags):
        done = world.ctl.run("service", "list", "web", *flags)
        return done.returncode, done.stderr

    assert listed() == (0, "Warning: service web has no instances\n")
    for fields, expected in (
            ('"state":"Draining"', (1, "Error: service web has no ready instance\n")),
            ('"weight":0', (1, "Error: service web has no ready instance with a weight above 0\n")),
            ('"state":"up"', (1, 'Warning: skipping the instance "/services/web/a": state must be ready, unready or '
                                 "draining\nError: service web has no instances\n")),
            ('"weight":"3","state":"Ready"', (0, ""))):
        world.put("/services/web/a", '{"address":"x",%s}' % fields)
        assert listed("--check") == expected
    assert world.ctl.run("service", "list", "--check").returncode == 128


def test_watch_reports_a_skipped_instance_once(world):
    watch = world.service("watch", "web")
    for name in "abc":
        world.put("/services/web/a", "{}")
        world.put("/services/web/" + name, "{}")
        assert watch.expect(r'skipping the instance "/services/web/(.)": address.*')[1] == name
