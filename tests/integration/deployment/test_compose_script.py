"""The decisions of `quoral-compose upgrade`, with a script in place of Docker, and a clone made on Windows."""

import pathlib
import shutil

import pytest

from deployment.docker_engine import DOCKER_DIR, run
from harness import manual, support

# A container is a file with its image, whose name is also its ID and its version. DOWN lists MEMBER=IMAGE.
ENGINE = r"""#!/bin/bash
last=${*: -1}
members() { grep -o 'quoral[0-9]' <<<"$*"; }
case "$*" in
    'compose config') echo services:; printf "  quoral%d:\n    image: ${QUORAL_IMAGE:-0.23}\n" 1 2 3 ;;
    'compose ps '*) members "$@" ;;
    'compose up '*) for member in $(members "$@"); do echo "$QUORAL_IMAGE" >$member; echo $member >>restarts; done ;;
    *State.Status*) [[ $DOWN == *$last=$(<$last)* ]] && echo restarting || echo running healthy ;;
    *RestartCount*) echo 3 ;;
    'inspect '*Image*) cat $last ;;
    *Created*) ;;
    'image inspect '*) [[ $last != "$GONE" ]] && echo $last ;;
    'tag '*) [[ $2 != "$GONE" ]] ;;
    'exec '*--version) echo "quorald Version: $(<$2)" ;;
    'run '*--version) echo "quorald Version: ${*: -3:1}" ;;
    *--all-voters) [[ -z $HEALTH ]] || { echo "$HEALTH" >&2; exit 1; } ;;
    *'endpoint status'*)
        printf '"MemberID" : %s\n"Leader" : quoral1\n"RaftIndex" : 9\n"RaftAppliedIndex" : 9\n' $2
        [[ $2 != "$LEARNER" ]] || echo '"IsLearner" : true' ;;
esac
"""
NEWER, OLDER = "0.100", "0.9"
MISSING = "Error: voters are missing"
UNHEALTHY = "a is unhealthy: failed to commit proposal: %s\nError: unhealthy cluster"


@pytest.fixture
def upgrade(directory):
    """Returns the exit code, the numbers of the restarted members, and the output."""
    def to(image, **variables):
        restarts = pathlib.Path(directory, "restarts")
        restarts.write_text("")
        code, output = run(directory + "/quoral-compose", "upgrade", image, check=False, cwd=directory,
                           env={"PATH": directory + ":/usr/bin:/bin", **variables})
        print(output)
        return code, "".join(name[-1] for name in restarts.read_text().split()), output

    shutil.copy(DOCKER_DIR + "/quoral-compose", directory)
    manual.save(directory + "/docker", ENGINE)
    for number in "123":
        pathlib.Path(directory, "quoral" + number).write_text("0.23\n")
    return to


@pytest.mark.parametrize("report", [MISSING, UNHEALTHY % "context deadline exceeded",
                                    "Error: failed to fetch endpoints", "Error: a member did not report"])
def test_upgrade_needs_proof_that_all_voters_are_there(upgrade, report):
    code, restarts, output = upgrade(NEWER, HEALTH=report)
    assert (code, restarts) == (1, "") and report in output


@pytest.mark.parametrize("report", ["", "Error: unknown flag: --all-voters", UNHEALTHY % "Active Alarm(s): NOSPACE"])
def test_upgrade_continues_with_an_old_image_or_an_alarm(upgrade, report):
    code, restarts, output = upgrade(NEWER, HEALTH=report)
    assert (code, restarts) == (0, "231") and "./quoral-compose upgrade 0.23" in output


@pytest.mark.parametrize("fault", [{"HEALTH": MISSING, "LEARNER": "quoral3"}, {"DOWN": "quoral3=0.23"}])
def test_only_a_rollback_continues_without_a_voter_and_starts_with_it(upgrade, fault):
    assert upgrade(NEWER, **fault)[:2] == (1, "")
    code, restarts, output = upgrade(OLDER, **fault)
    assert (code, restarts) == (0, "321") and "may be unavailable" in output


def test_rollback_stops_once_if_the_older_image_does_not_help(upgrade):
    down = "quoral3=0.23 quoral3=" + OLDER
    assert upgrade(OLDER, DOWN=down)[:2] == (1, "3")
    assert upgrade(OLDER, DOWN=down)[:2] == (1, "21")


def test_failed_upgrade_is_rolled_back(upgrade):
    assert upgrade(NEWER, DOWN="quoral3=" + NEWER)[:2] == (1, "23")
    assert upgrade("0.23", DOWN="quoral3=" + NEWER)[:2] == (0, "32")


def test_upgrade_never_recommends_an_image_that_is_gone(upgrade):
    code, restarts, output = upgrade(NEWER, GONE="0.23", DOWN="quoral2=" + NEWER)
    assert (code, restarts) == (1, "2") and "QUORAL_IMAGE=OLD" in output and ":previous" not in output
    assert output.count("quorald Version: 0.23") == 2
    assert upgrade(NEWER, GONE="0.23")[:2] == (0, "31")


def test_scripts_run_in_a_clone_with_autocrlf(directory):
    shutil.copy(support.ROOT + "/.gitattributes", directory)
    shutil.copy(DOCKER_DIR + "/entrypoint", directory)
    run("sh", "-ec", "git init -q; git add .; git -c core.autocrlf=true checkout-index -a --prefix=clone/\n"
        "clone/entrypoint true", cwd=directory)
