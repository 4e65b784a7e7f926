"""The decisions of `quoral-compose upgrade`, with a script in place of Docker; its parsers; and a Windows clone."""

import json
import pathlib
import random
import re
import shlex
import shutil
import subprocess

import pytest

from deployment.docker_engine import DOCKER_DIR, MOCK_START, run
from harness import manual, support
from harness.client import Ctl
from harness.cluster import BRISK
from harness.secret_cluster import SecretCluster

# A container is a file with its image, whose name is also its ID and its version. DOWN lists MEMBER=IMAGE.
ENGINE = MOCK_START + r"""
last=${*: -1}
members() { grep -o 'quoral[0-9]' <<<"$*"; }
case "$*" in
    'compose '*config)
        echo services:
        [[ $* != *prod.* ]] || QUORAL_IMAGE=${PROD_IMAGE:-$QUORAL_IMAGE}
        printf "  quoral%d:\n    image: ${QUORAL_IMAGE:-0.25}\n    volumes:\n    - b:/var/lib/quoral-backups\n" \
            ${MEMBERS:-1 2 3} ;;
    'ps -aq '*) [[ $REMOVED ]] || members "$@" ;;
    "diff $IN_LAYER") echo A /tmp/data/member/store ;;
    'compose ps '*"${UNKNOWN:-none}"*) echo "no such service: $UNKNOWN" >&2; exit 1 ;;
    'compose ps '*) [[ $REMOVED ]] || members "$@" ;;
    'compose up '*) for member in $(members "$@"); do echo "$QUORAL_IMAGE" >$member; echo $member >>restarts; done ;;
    *config_files*) echo "$FILES" ;;
    *working_dir*) echo "$STARTED_IN" ;;
    *environment_file*) echo "$ENV_FILE" ;;
    *'== the volumes'*) echo "volumes of <$last>" ;;
    'compose run -d '*) printf 'Step 1/9\none-off\n' ;;
    'compose run '*'quorald restore /dev/null/'*) "$QUORALD" restore "$last" --data-dir=none $HOLD ;;
    'compose run '*'quorald restore '* | 'compose run '*'quorald recover') echo done ;;
    'exec '*--health) exit 1 ;;
    'compose run '*'quorald --version') echo "quorald Version: ${QUORAL_IMAGE:-0.25}" ;;
    'compose run '*QUORAL_JOIN*) [[ -z $NO_JOIN ]] ;;
    'compose stop '*) touch stopped ;;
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
        [[ $2 != "$LEARNER" && $2=$(<$2) != "$LEARNER" ]] || echo '"IsLearner" : true' ;;
esac
"""
NEWER, OLDER = "0.100", "0.24.0"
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
        pathlib.Path(directory, "quoral" + number).write_text("0.25\n")
    return to


@pytest.mark.parametrize("report", [MISSING, UNHEALTHY % "context deadline exceeded",
                                    "Error: failed to fetch endpoints", "Error: a member did not report"])
def test_upgrade_needs_proof_that_all_voters_are_there(upgrade, report):
    code, restarts, output = upgrade(NEWER, HEALTH=report)
    assert (code, restarts) == (1, "") and report in output


@pytest.mark.parametrize("report", ["", UNHEALTHY % "Active Alarm(s): NOSPACE"])
def test_upgrade_continues_with_an_alarm(upgrade, report):
    code, restarts, output = upgrade(NEWER, HEALTH=report)
    assert (code, restarts) == (0, "231") and "./quoral-compose upgrade 0.25" in output


@pytest.mark.parametrize("fault", [{"HEALTH": MISSING, "LEARNER": "quoral3"}, {"DOWN": "quoral3=0.25"}])
def test_only_a_rollback_continues_without_a_voter_and_starts_with_it(upgrade, fault):
    assert upgrade(NEWER, **fault)[:2] == (1, "")
    code, restarts, output = upgrade(OLDER, **fault)
    assert (code, restarts) == (0, "321") and "may be unavailable" in output


def test_rollback_leaves_the_healthy_members_alone_if_the_older_image_does_not_help(upgrade):
    down = "quoral3=0.25 quoral3=" + OLDER
    assert upgrade(OLDER, DOWN=down)[:2] == (1, "3")
    assert upgrade(OLDER, DOWN=down)[:2] == (1, "")


def test_upgrade_deletes_a_layer_with_data_only_while_the_others_have_a_quorum(upgrade):
    for code, restarts, output in (upgrade(NEWER, IN_LAYER="quoral1", MEMBERS="1"),
                                   upgrade(OLDER, IN_LAYER="quoral1", DOWN="quoral3=0.25")):
        assert (code, restarts) == (1, "") and "on no volume" in output
    assert upgrade(NEWER, IN_LAYER="quoral2", LEARNER="quoral2=" + NEWER)[:2] == (1, "2")


def test_failed_upgrade_is_rolled_back(upgrade):
    assert upgrade(NEWER, DOWN="quoral3=" + NEWER)[:2] == (1, "23")
    assert upgrade("0.25", DOWN="quoral3=" + NEWER)[:2] == (0, "32")


@pytest.mark.parametrize("old", ["0.9.0", "0.23.0"])
def test_upgrade_refuses_an_early_release_as_its_target_or_on_any_member(upgrade, directory, old):
    code, restarts, output = upgrade(old)
    assert (code, restarts) == (1, "") and "has Quoral %s, but" % old in output
    pathlib.Path(directory, "quoral2").write_text(old)
    code, restarts, output = upgrade(NEWER)
    assert (code, restarts) == (1, "") and "has Quoral %s, but" % old in output


def test_upgrade_never_recommends_an_image_that_is_gone(upgrade):
    code, restarts, output = upgrade(NEWER, GONE="0.25", DOWN="quoral2=" + NEWER)
    assert (code, restarts) == (1, "2") and "QUORAL_IMAGE=OLD" in output and ":previous" not in output
    assert output.count("quorald Version: 0.25") == 2
    assert upgrade(NEWER, GONE="0.25")[:2] == (0, "31")


def test_upgrade_uses_only_the_files_that_the_members_were_started_with(upgrade, directory):
    for name in "compose.yaml", "prod.yaml":
        pathlib.Path(directory, name).touch()
    code, restarts, output = upgrade(NEWER, FILES="compose.yaml,prod.yaml")
    assert (code, restarts) == (1, "") and "\nCOMPOSE_FILE=compose.yaml:prod.yaml\n" in output
    code, restarts, output = upgrade(NEWER, FILES="compose.yaml,prod.yaml", COMPOSE_FILE="compose.yaml", PROD_IMAGE="a")
    assert (code, restarts) == (1, "") and "quoral1 would get the settings of other files" in output
    code, restarts, output = upgrade(NEWER, FILES="compose.yaml,prod.yaml", COMPOSE_FILE="compose.yaml:prod.yaml")
    assert (code, restarts) == (0, "231") and "Warning" not in output


@pytest.fixture
def script(upgrade, build, directory):
    """Returns the output of any command, in a project with a compose.yaml."""
    def output_of(*words, path=directory, **variables):
        return run(path + "/quoral-compose", *words, check=False, cwd=directory,
                   env={"PATH": directory + ":/usr/bin:/bin", "FILES": "compose.yaml", "QUORALD": build.server,
                        **variables})[1]

    pathlib.Path(directory, "compose.yaml").touch()
    return output_of


def test_an_env_file_stops_a_restore_if_it_matters_and_an_upgrade_until_it_is_deleted(script, directory):
    file = pathlib.Path(directory, "prod.env")
    file.touch()
    assert "started with --env-file prod.env" in script("restore", "a", ENV_FILE="prod.env", PROD_IMAGE="other")
    assert "== restored" in script("restore", "a", ENV_FILE="prod.env")
    assert "--env-file prod.env, so nothing was changed" in script("upgrade", NEWER, ENV_FILE="prod.env")
    assert "all members run" in script("upgrade", NEWER, ENV_FILE="prod.env", COMPOSE_ENV_FILES="prod.env,.env")
    file.unlink()
    assert "all members run" in script("upgrade", OLDER, ENV_FILE="prod.env,.env")


@pytest.mark.parametrize("words, success", [("restore a", "== restored"), ("recover quoral1", "== recovered")])
def test_success_is_reported_only_once_a_member_serves(script, words, success):
    assert success in script(*words.split(), QUORAL_IMAGE="0.25", DOWN="quoral3=0.25")
    output = script(*words.split(), QUORAL_IMAGE="0.25", DOWN="quoral1=0.25")
    assert "quoral1 does not serve" in output and success not in output


@pytest.mark.parametrize("words", ["restore a", "recover quoral1"])
def test_an_early_image_or_a_project_without_join_is_refused_before_a_member_stops(script, directory, words):
    assert "needs 0.24.0 or later" in script(*words.split(), QUORAL_IMAGE="0.23.0")
    assert "which set QUORAL_JOIN" in script(*words.split(), NO_JOIN="1")
    assert not pathlib.Path(directory, "stopped").exists()


def test_a_restore_under_a_held_feature_level_is_refused_before_a_member_stops(script, directory):
    assert "Remove QUORAL_MAX_FEATURE_LEVEL" in script("restore", "a", HOLD="--max-feature-level=12")
    assert not pathlib.Path(directory, "stopped").exists()


def test_the_members_of_an_early_release_are_backed_up_and_restored_with_a_new_image(script, directory):
    for number in "123":
        pathlib.Path(directory, "quoral" + number).write_text("0.23.0")
    assert "saved a snapshot" in script("backup", "a", QUORAL_IMAGE="0.23.0")
    assert "== restored" in script("restore", "a", QUORAL_IMAGE=NEWER)


def test_a_subdirectory_is_not_taken_for_a_move_behind_a_symbolic_link(script, directory):
    other = pathlib.Path(directory, "other").resolve()
    other.mkdir()
    (other / "compose.yaml").touch()
    pathlib.Path(directory, "link").symlink_to(".")
    output = script("backups", path=directory + "/link", FILES="other/compose.yaml", STARTED_IN=str(other))
    assert "\nCOMPOSE_FILE=other/compose.yaml\nCOMPOSE_FILE=compose.yaml\n" in output


def test_a_restore_shows_its_volumes_although_compose_builds_the_image(script):
    assert script("restore", "a", REMOVED="1").count("volumes of <one-off>") == 3


def test_early_compose_2_may_fail_for_a_service_without_a_container(script, directory):
    assert script("restore", "a", UNKNOWN="quoral").count("volumes of <one-off>") == 3
    pathlib.Path(directory, "prod.yaml").touch()
    assert "first list of files" in script("restore", "a", UNKNOWN="quoral2", FILES="compose.yaml,prod.yaml")


def test_a_backup_after_f_is_not_recommended_as_a_compose_file(script):
    assert "COMPOSE_FILE=" not in script("restore", "-f", "backup.db")
    assert "\nCOMPOSE_FILE=prod.yml\n" in script("-f", "prod.yml", "restore", "backup.db")


@pytest.mark.parametrize("before, after", [
    ("", "compose.yaml:compose.override.yaml:compose.tls.yaml:compose.native.yaml"),
    ("compose.yaml:${STAGE}.yaml", "compose.yaml:${STAGE}.yaml:compose.tls.yaml:compose.native.yaml"),
    ("compose.yaml:compose.tls.yaml:$STAGE.yaml", "compose.yaml:compose.tls.yaml:$STAGE.yaml")])
def test_keys_keeps_the_files_of_the_project(script, directory, before, after):
    pathlib.Path(directory, "compose.override.yaml").touch()
    settings = pathlib.Path(directory, ".env")
    settings.write_text(before and "COMPOSE_FILE=%s\n" % before)
    output = script("keys", REMOVED="1")
    assert "COMPOSE_FILE=" + after in settings.read_text().splitlines(), output


def parse(function, text, *arguments, setup="config=$(cat)"):
    """Runs one function of the script, with the text as Compose's output."""
    source = pathlib.Path(DOCKER_DIR, "quoral-compose").read_text("utf-8")
    code = re.search(r"(?ms)^%s\(\) \{$.*?^\}" % function, source)
    script = '%s\n%s\n"$@"' % (setup, code[0])
    return subprocess.run(["bash", "-euo", "pipefail", "-c", script, "bash", function, *arguments], input=text,
                          stdout=subprocess.PIPE, check=True).stdout.decode("latin-1").splitlines()


def test_instances_are_read_as_a_member_lists_them(build, directory):
    cluster = SecretCluster(build.server, directory, 1, BRISK, join=True).start()
    root = Ctl(build.ctl, cluster.members[0], flags=["--credentials=" + cluster.credentials("root")])
    rng = random.Random(1)
    pieces = ['"', "\\", "{", "}", ",", ":", " ", "\n", "é", '"failing":true', " failing=true", '{"instance":',
              "failing", "true", "state", "weight", "0"]
    fields = [("weight", 10, "ready"), ("weight", 0, "weight=0"), ("weight", 0.5, None), ("weight", -1, None),
              ("state", "Ready", "ready"), ("state", "draining", "draining"), ("failing", True, "failing")]
    values, expected = {"/services/junk/a": "{"}, []
    for i, (field, value, state) in enumerate(fields * 15):
        address, host = rng.choice([("tcp://10.0.0.1:5", "10.0.0.1"), ("http://[fd::1]:80/a", "fd::1"), ("a:1", "a")])
        metadata = {rng.choice(pieces): "".join(rng.choices(pieces, k=rng.randrange(6))) for _ in range(i % 4)}
        if i % 5 == 0:
            metadata = {"port": 8080, "state": "CA", "failing": "true"}
        service, name = rng.choice(["s", "-t\\"]), rng.choice(["", '"', "\\", "<"]) + str(i)
        values[f"/services/{service}/{name}"] = json.dumps({"metadata": metadata, "address": address, field: value})
        expected += [(host, state, service, name)] if state else []
    root("import", "-", stdin=json.dumps(values))
    lines = parse("read_instances", b"", setup='member_ids=a; ctl() { %s "${@:2}"; }' % shlex.join(root.command))
    assert sorted((*words[:3], json.loads('"%s"' % words[3])) for words in map(str.split, lines)) == sorted(expected)


@pytest.mark.parametrize("old, expected", [("ready", "failing"), ("failing ready", "failing"), ("draining", "failing"),
                                           ("failing failing", "ready"), ("failing draining", "ready")])
def test_a_new_worker_may_fail_only_if_no_old_one_works(old, expected):
    lines = "".join("old %s s %d\n" % (state, i) for i, state in enumerate(old.split())) + "old failing t a\n"
    assert parse("read_new_instances", lines.encode(), setup="""old_instances=$(cat) targets=(w) old_ids=(old)
        read_instances() { echo "$old_instances"; echo new failing s n; }
        containers_of() { printf '%s\\n' old new; }
        instances_of() { grep "^$1 " <<<"$instances"; }
        trap 'echo "$instances"' EXIT""") == ["new %s s n" % expected]


@pytest.mark.parametrize("seed", range(2))
def test_only_the_settings_of_a_service_and_what_it_names_are_compared(seed):
    def differs(path, *key):
        def text(changed):
            return "".join("%s:\n" % section + "".join("  %s:\n" % name + "".join(
                "    %s: %s%s\n" % (field, value, " new" * ((section, name, field) == changed))
                for field, value in fields.items()) for name, fields in entries.items())
                for section, entries in model.items())

        return parse("has_same_settings", text(path).encode(), "a", text(None).strip(), *key, setup="""config=$(cat)
            trap 'echo $?; exit 0' EXIT""") == ["1"]

    rng = random.Random(seed)
    services = {name: {field: rng.choice(["x", "y"]) for field in rng.sample(["image", "secrets", "volumes"], 3)}
                for name in rng.sample(["a", "ab", "volumes"], 3)}
    services["a"] |= {"secrets": "pw", "volumes": "db"}
    model = dict(rng.sample([("services", services), ("secrets", {"pw": {"file": "p"}}),
                             ("volumes", {"db": {"name": "d"}, "unused": {"name": "u"}})], 3))
    for section, entries in model.items():
        for name, fields in entries.items():
            for field in fields:
                assert differs((section, name, field)) == (name in ("a", "pw", "db"))
                assert differs((section, name, field), "volumes") == (name == "db" or (name, field) == ("a", "volumes"))


@pytest.mark.parametrize("seed", range(5))
def test_an_edit_of_an_env_file_keeps_all_other_bytes(seed):
    rng = random.Random(seed)
    lines = [rng.choice([b"", b"# A=", b"AB=", b"BA="]) + bytes(rng.choices(range(11, 256), k=rng.randrange(40)))
             for _ in range(20)]
    start = rng.choice([b"A=", b"export A=", b"  A = ", b"A: "])
    quote, end = rng.choice([b"", b"'", b'"']), rng.choice([b"", b"\r", b" # why"])
    before, after = b"\n".join([b"A=first", *lines[:10], start]), b"\n".join([end, *lines[10:], b""])
    for arguments, value in (["new"], b"new"), (["unused", ":b"], quote + b"$a:b" + quote):
        assert parse("edit_env", before + quote + b"$a" + quote + after, "A", *arguments, setup="") == (
            before + value + after).decode("latin-1").splitlines()


@pytest.mark.parametrize("seed", range(5))
def test_setting_belongs_to_its_own_service_and_key(seed):
    rng = random.Random(seed)
    names = ["a", "ab", "ports", "services"]
    items = {(name, key): rng.sample(range(1000), rng.randrange(4)) for name in names for key in names}
    indent = b" " * (4 + seed % 2 * 2)  # Compose 1.29 does not indent lists
    text = b"services:\n"
    for name in rng.sample(names, len(names)):
        text += b"  %s:\n    command: |\n      %s\n" % (name.encode(), rng.randbytes(500).replace(b"\n", b"\n      "))
        for key in rng.sample(names, len(names)):
            text += b"    %s:\n" % key.encode()
            text += b"".join(b'%s- a: "%d"\n%s  ports: b\n' % (indent, item, indent) for item in items[name, key])
    text += b"x-other:\n  a:\n    ports: 1\n"
    for path, expected in items.items():
        assert parse("setting", text, *path) == [" a: %d ports: b" % item for item in expected]
    assert not parse("setting", rng.randbytes(10000), "a", "ports")


def test_scripts_run_in_a_clone_with_autocrlf(directory):
    shutil.copy(support.ROOT + "/.gitattributes", directory)
    shutil.copy(DOCKER_DIR + "/entrypoint", directory)
    run("sh", "-ec", "git init -q; git add .; git -c core.autocrlf=true checkout-index -a --prefix=clone/\n"
        "clone/entrypoint true", cwd=directory)
