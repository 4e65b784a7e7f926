"""The released versions' own tests of the public client interfaces pass with this version's libraries and programs.

They run in a checkout of the release in which only the product is replaced. The harness, test programs, C headers,
examples and manual are the release's.
"""

import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys
from xml.etree import ElementTree

import pytest

from harness import released, support

pytestmark = pytest.mark.hunt

# Version -> folder in tests/ -> the test files for the libraries, quoralctl and the manual's programs.
SUITES = {
    # Files that 0.19.4 has unchanged are omitted, except for pool and sockets, which use the older C structures.
    # So are follow and readme of 0.16.1, and plain_changes of 0.19.4, which need the removed subscription K.
    "0.16.1": {
        "python": "aio arguments binding engine pools sockets",
        "integration/zeromq": "python_client watch_only",
        "integration/services": "pool python_sockets recipes service_list service_run services_page sockets",
        "integration/cli": "overview",
    },
    "0.19.4": {
        "python": "aio apis arguments binding engine fork pools sockets watch with",
        "integration/zeromq": "first_load learned_endpoints libquoral other_history processes "
                              "python_client python_promises subscribe watch watch_only",
        "integration/services": "applied pool pool_liveness pool_scenarios python_pool python_sockets recipes "
                                "secured_workers service_layouts service_list service_render service_run services "
                                "services_page services_suspect shards sockets task_discovery",
        "integration/deployment": "readme",
        "integration/cli": "ctl_history ctl_locks ctl_own ctl_tls ctl_top local_member lock_bound mirror overview "
                           "quoralctl quoralctl_cluster restore",
    },
    # Only the files that have changed since 0.19.4.
    "0.20.0": {
        "python": "binding fork pools signals with",
        "integration/zeromq": "first_load names python_client subscribe watch_only",
        "integration/services": "pool_liveness pool_scenarios python_sockets secured_workers service_call service_list "
                                "service_run services_page worker_registration",
        "integration/cli": "ctl_history ctl_locks ctl_own ctl_tls mirror restore",
    },
    # Only the files that have changed since 0.20.0.
    "0.21.0": {
        "python": "apis arguments everyday signals with",
        "integration/zeromq": "everyday first_load python_client subscribe",
        "integration/services": "find_services http_workers recipes service_layouts service_render service_stats "
                                "services_page",
        "integration/cli": "everyday_commands overview",
    },
    # Only the files that have changed since 0.21.0.
    "0.22.0": {
        "python": "apis everyday fork",
        "integration/zeromq": "forking_servers libquoral processes python_client watch",
        "integration/services": "http_frameworks http_workers pool_heads python_pool recipes service_pause services "
                                "services_page",
        "integration/deployment": "readme",
        "integration/cli": "everyday_commands quoralctl_cluster",
    },
    # Only the files that have changed since 0.22.0.
    "0.23.0": {
        "integration/zeromq": "forking_servers names",
        "integration/services": "http_upstreams http_workers pool_heads recipes service_pause service_render "
                                "services_page sockets warnings websites zeromq_upstream zeromq_workers",
        "integration/deployment": "readme",
        "integration/cli": "everyday_commands",
    },
    # Only the files that have changed since 0.23.0.
    "0.24.0": {
        "integration/zeromq": "names",
        "integration/services": "http_workers pool_liveness pool_scenarios service_stats task_discovery warnings "
                                "websites zeromq_upstream zeromq_workers",
        "integration/cli": "ctl_history everyday_commands lock_bound",
    },
}
FILES = [(name, "%s/test_%s.py" % (folder, stem)) for name in released.WITH_PROGRAMS
         for folder, stems in SUITES[name].items() for stem in stems.split()]

# These tests cannot run. Neither can python/test_signals.py of 0.19.4, which imports a deleted private module: an
# asyncio program that keeps running after the drain now fails after `exit_timeout`, instead of being cancelled.
LEFT_OUT = [
    # These build the release's own product.
    "library_builds_as_printed", "readme_compose_cluster", "planted",
    # This test of 0.16.1 never returns, and 0.19.4 tests the opposite. sys.exit in a handler fails only its request,
    # because the retries of one request could end every worker.
    "handler_that_exits_ends_serve",
    # A worker now starts even if the members' names do not resolve yet. The test would leave it open for later tests.
    "a_name_that_does_not_resolve_is_an_error",
    # Its script is racy: bash can lose a SIGTERM just before an exec. The current suite has the corrected test.
    "shards_signal_does_not_end_a_program",
    # An inherited pool now works in a forked child, and this test's worker would never answer that request.
    "fork_ctrl_c_and_exit_with_a_pool",
    # Closing now waits for started requests, which these tests leave unanswered for a minute or an hour.
    "a_router_that_ignores_a_request_while_others_wait", "closing_the_client_waits_until_the_requests_have_failed",
    "callback_may_close_the_pool_or_the_client", "every_request_ends_when_the_pool_is_closed",
    "closed_objects_stay_closed", "asyncio_requests_cancellation_and_close",
    # A cache that has not loaded now raises, so this test would wait for its callback's result.
    "a_callback_does_not_wait",
    # A command under `lock` now shares its caller's process group, which the first test kills. It may use the terminal,
    # on which the second would wait, and it is stopped by default, so the third could block on its FIFO.
    "command_gets_sigterm_at_once_when_quoralctl_is_killed", "reading_from_the_terminal_stops_the_command",
    "without_the_flag_a_command_outlives_its_lease",
    # A draining worker now stays listed until its last reply, so this test would wait for its own blocked request.
    "a_job_outlasts_the_drain_and_a_crash_loses_the_worker",
    # `service` commands now fail if the endpoints in the environment do. This test would try ever longer timeouts.
    "service_commands_fall_back_to_the_default_port",
]

REOPENED = "An inherited client now opens its own connections in a forked child, instead of raising."
ON_LOOPBACK = "An unsecured worker of a local cluster now stays on loopback."
BARE_PREFIX = "A command that deletes now refuses a prefix that ends in a letter or digit."
UNLOADED = "A cache that has not loaded now raises, instead of reading as empty."
LOST_LOCK = "The block of a lost lock now raises."
IS_FALSE = "The result of an empty delete or a failed transaction is now false."
STAYS_LISTED = "A draining worker now stays listed until its last reply is sent."
MAY_HAVE_RUN = "A request that may have run now gets a 502, because HTTP clients repeat even a POST after a 503 or 429."

# The tests that must fail, as (versions, file, tests, reason). A corrected result, a private name or a break that the
# changelog lists is a reason. Any other program that stops working is a bug in this version.
DIFFERENCES = [
    (["0.16.1"], "python/test_aio.py", ["test_dropped_items_are_unprocessed_until_the_overflow_is_reported"],
     "One large load or revision no longer overflows a stream, because the reader had no chance to keep up."),
    (["0.19.4", "0.21.0"], "python/test_apis.py", ["test_the_methods_that_wait_are_coroutines"],
     "It lists all coroutines, which now include `try_lock`, `update` and `Pool.http`."),
    (["0.19.4"], "python/test_with.py", ["test_a_load_may_take_longer_than_the_timeout_while_it_advances"],
     "It inspects a private field. The first read now waits for the load, instead of `with`."),
    (["0.16.1", "0.19.4"], "integration/services/test_python_sockets.py",
     ["test_ipv6_is_enabled_only_for_names_without_an_ipv4_address"],
     "It patches a deleted private module. The library now resolves names itself, so that libzmq never waits for DNS."),
    (["0.16.1", "0.19.4"], "python/test_binding.py", ["test_registered_address"],
     "It patches a private function that has moved."),
    (["0.19.4"], "integration/services/test_service_list.py",
     ["test_people_see_health_and_lost_services_and_scripts_see_names"],
     "Two of its instances share an address, so the terminal also shows a warning. Standard output is unchanged."),
    (["0.20.0"], "integration/services/test_service_list.py",
     ["test_health_shows_failing_and_open_workers_and_shared_addresses"],
     "`service list --check` now fails if every ready worker is failing."),
    (["0.19.4"], "integration/cli/test_quoralctl.py",
     ["test_same_output_as_etcdctl[quorald-put]", "test_same_output_as_etcdctl[quorald-wrong_commands]"],
     "`put a b c` is now an error, and `e` also suggests `export`."),
    (["0.19.4"], "integration/cli/test_quoralctl.py", ["test_same_output_as_etcdctl[quorald-txn_compares]"],
     "The error for a malformed comparison no longer repeats its value, which may be a secret."),
    (["0.19.4"], "integration/cli/test_restore.py", ["test_keys_are_restored_from_a_snapshot_of_etcd"],
     "A damaged file still fails with status 1, but the message is now that of `quorald restore`."),
    (["0.20.0"], "python/test_signals.py", ["test_own_handler_that_exits_waits_for_the_code_that_follows_serve"],
     "The program now exits with the status that its signal handler passed to sys.exit, instead of 1."),
    (["0.20.0"], "python/test_signals.py",
     ["test_system_exit_is_an_interrupt_only_if_a_signal_handler_can_have_raised_it"],
     "It calls a private method. Only an exit that a signal handler has really raised now ends a worker."),
    (["0.19.4", "0.20.0"], "python/test_fork.py", ["test_the_objects_of_a_client"], REOPENED),
    (["0.20.0"], "python/test_fork.py", ["test_a_subclass_keeps_its_own_members_and_inherits_the_check"], REOPENED),
    (["0.16.1", "0.19.4", "0.20.0", "0.21.0"], "integration/zeromq/test_python_client.py",
     ["test_forked_child_cannot_use_the_client_and_leases_end_with_the_program"], REOPENED),
    (["0.21.0", "0.22.0"], "integration/services/test_http_workers.py",
     ["test_no_connection_is_reused_after_a_reload_signal"],
     "It first waits until a connection is reused. Every request now gets a new one, since reuse failed POSTs."),
    (["0.21.0", "0.22.0", "0.23.0"], "integration/services/test_http_workers.py",
     ["test_a_program_serves_and_calls_once_it_listens", "test_a_dead_program_is_a_lost_worker[alone]",
      "test_a_dead_program_is_a_lost_worker[sh]"], MAY_HAVE_RUN),
    (["0.22.0", "0.23.0"], "integration/services/test_http_workers.py",
     ["test_only_an_idempotent_request_is_retried_after_a_dropped_connection"], MAY_HAVE_RUN),
    (["0.22.0", "0.23.0"], "integration/services/test_http_workers.py",
     ["test_forward_reports_a_closed_port_as_unavailable"],
     "The program never got the request, so it now goes to another worker, or times out as not sent."),
    (["0.21.0", "0.22.0", "0.23.0", "0.24.0"], "integration/services/test_http_workers.py",
     ["test_a_job_outlasts_the_drain_window"], STAYS_LISTED),
    (["0.19.4", "0.20.0", "0.24.0"], "integration/services/test_pool_liveness.py",
     ["test_a_worker_delivers_its_last_reply_over_a_slow_link_after_the_drain_window"], STAYS_LISTED),
    (["0.20.0"], "integration/services/test_worker_registration.py",
     ["test_only_an_unused_worker_with_the_default_window_leaves_early[kinds0-False]",
      "test_only_an_unused_worker_with_the_default_window_leaves_early[kinds1-True]"], STAYS_LISTED),
    (["0.20.0"], "integration/cli/test_ctl_history.py", ["test_log_warns_if_its_period_has_been_compacted"],
     "Only standard error differs: `log` also warns of a compacted history without `--since`."),
    (["0.23.0"], "integration/services/test_zeromq_upstream.py",
     ["test_frames_pass_unchanged_and_replies_with_one_envelope_keep_their_order"],
     "Only standard error differs: the warning about a request without a reply now ends with the remedy."),
    (["0.19.4", "0.20.0"], "integration/services/test_secured_workers.py",
     ["test_worker_restarts_on_its_port[c-to-c]", "test_caller_can_insist_on_secured_workers[c-to-c]",
      "test_caller_can_insist_on_secured_workers[python-to-python]"], "A credentials file now secures a worker."),
    (["0.20.0"], "integration/services/test_worker_registration.py",
     ["test_address_follows_the_network_while_the_session_is_on_loopback"], ON_LOOPBACK),
    (["0.16.1", "0.19.4", "0.23.0"], "integration/services/test_sockets.py",
     ["test_worker_finds_an_address_that_others_can_reach"], ON_LOOPBACK),
    (["0.23.0", "0.24.0"], "integration/services/test_zeromq_workers.py",
     ["test_a_secured_worker_warns_if_its_program_listens_on_all_interfaces"],
     "A secured worker now stops such a program, unless QUORAL_ALLOW_OPEN_PROGRAM is true."),
    (["0.19.4", "0.20.0", "0.24.0"], "integration/cli/test_ctl_history.py",
     ["test_undo_reports_when_there_is_nothing_to_revert", "test_oversized_undo_explains_its_limit"], BARE_PREFIX),
    (["0.19.4", "0.24.0"], "integration/cli/test_lock_bound.py", ["test_command_is_stopped_when_its_key_is_deleted"],
     "`lock` now returns when its command exits, and leaves background children alone."),
    (["0.21.0", "0.22.0", "0.23.0", "0.24.0"], "integration/cli/test_everyday_commands.py",
     ["test_a_crashed_job_is_not_retried"], "It kills the command's parent, which is now the watchdog."),
    (["0.19.4", "0.20.0"], "integration/cli/test_ctl_own.py", ["test_service_commands_explain_remapped_ports_once"],
     "Only standard error differs: it also names the member's loopback default as a possible cause."),
    (["0.23.0", "0.24.0"], "integration/cli/test_everyday_commands.py",
     ["test_an_import_under_a_prefix_deletes_nothing_beside_it"], BARE_PREFIX),
    (["0.21.0", "0.22.0", "0.23.0", "0.24.0"], "integration/cli/test_everyday_commands.py",
     ["test_dropped_input_causes_a_warning[%s]" % case for case in (
         'words0--{"port":-first of 2 words', "words1--@/dev/null-file's name",
         r"words3-\nput /app/a = 1\n\n\n-=-first of 2 words",
         r"words4-\nput /app/a 1\n\nput /app/b 2\n\n-1-second empty line",
         r"words5-\nput /app/a 1\n\n\n\nput /app/b 2\n-1-third empty line")],
     "Input that put and txn would drop is now an error."),
    (["0.21.0", "0.22.0", "0.23.0", "0.24.0"], "integration/cli/test_everyday_commands.py",
     ["test_leased_keys_are_skipped"], "An export of no keys is now {}, because import refuses empty input."),
    (["0.23.0", "0.24.0"], "integration/cli/test_everyday_commands.py", ["test_an_import_names_what_it_takes_for_text"],
     "An unquoted null is now an error, and a comment is never a key."),
    (["0.24.0"], "integration/cli/test_everyday_commands.py",
     ["test_the_remedies_for_other_formats_work_as_printed[%s]" % case for case in (
         r".env-a .env file-utf-8-sig-export A='\xe9 #1' # note\r\nB=${A}\r\n-expected0",
         r"it's $(a).properties-a .properties file-latin-1-a.b \xe9\\u00e9\nc:1\\\n  0\n-expected1",
         r"settings-a TOML file-utf-16-[db]\nv = 1.10\nday = 2027-01-04\nhosts = ['\xe9']\n-expected2")]
     + ["test_the_remedies_escape_control_characters[error]", "test_the_remedies_escape_control_characters[warning]",
        "test_the_remedies_hide_passwords", "test_an_import_warns_if_another_format_is_also_valid_yaml"],
     "import no longer guesses other formats, and links to a guide instead."),
    (["0.16.1", "0.19.4", "0.21.0", "0.22.0", "0.23.0"], "integration/services/test_recipes.py",
     ["test_write_waits_until_the_shell_worker_has_applied_it"],
     "`put KEY @FILE` is now an error with --applied-by too. The manual uses <FILE."),
    (["0.19.4", "0.20.0", "0.21.0"], "python/test_with.py", ["test_a_program_starts_while_the_cluster_is_down"],
     UNLOADED),
    (["0.20.0", "0.21.0"], "python/test_with.py", ["test_the_waits_of_one_outage_share_a_timeout"], UNLOADED),
    (["0.21.0"], "python/test_with.py", ["test_reads_outside_with_share_a_timeout_that_begins_at_the_creation",
                                         "test_status_callbacks_and_event_loops_do_not_wait_outside_with"], UNLOADED),
    (["0.22.0"], "python/test_fork.py", ["test_a_cache_that_the_parent_has_loaded_never_reads_as_empty"], UNLOADED),
    (["0.23.0", "0.24.0"], "integration/services/test_warnings.py",
     ["test_early_reads_under_asyncio_and_snapshots_are_logged", "test_a_key_outside_the_cache_is_logged[python]"],
     "Reading a cache before it has loaded, or outside its prefix, now raises."),
    (["0.23.0", "0.24.0"], "integration/services/test_warnings.py",
     ["test_losses_are_logged_but_releases_are_not[python]"], LOST_LOCK),
    (["0.24.0"], "integration/services/test_warnings.py", ["test_a_stall_is_logged_as_the_cause_of_losses"], LOST_LOCK),
    (["0.22.0"], "python/test_everyday.py", ["test_a_mistake_keeps_its_result_and_is_reported_once_with_its_line"],
     IS_FALSE),
    (["0.21.0"], "integration/zeromq/test_everyday.py", ["test_updates_lose_nothing_and_keep_the_deadline"], IS_FALSE),
    (["0.21.0", "0.22.0"], "python/test_everyday.py", ["test_type_checkers_see_every_option_of_bind_and_serve"],
     "It inspects a private method, which has a new parameter."),
]


def replace_product(root, build):
    """Gives the checkout this version's Python package, and a build directory with this version's programs."""
    package = "client/python/src"
    shutil.rmtree(root / package)
    shutil.copytree(pathlib.Path(support.ROOT, package), root / package)
    programs = root / "build/release"
    for folder in ("client/examples", "tests/integration", "CMakeFiles/pkgRedirects"):
        (programs / folder).mkdir(parents=True)
    for name in ("quorald", "quoralctl", "quoralutl", "client/native", "CMakeCache.txt", "cmake_install.cmake"):
        (programs / name).symlink_to(pathlib.Path(build.programs, name))
    # The README's commands must start those programs without building any.
    text, count = re.subn(r"^ *build release .*\n", "", (root / "dev").read_text("utf-8"), flags=re.M)
    assert count
    (root / "dev").write_text(text, "utf-8")
    # The checkout has no git history from which to build earlier releases.
    (root / "tests/released/build").write_text('#!/bin/sh\nexec "%s/build" "$@"\n' % released.HOME, "utf-8")


def allow_new_fields(root):
    """Two tests compare an instance's whole value, although readers must ignore fields that they do not know."""
    for name in ("services/test_services.py", "zeromq/test_libquoral.py"):
        path, fields = root / "tests/integration" / name, '"weight": 1, "state": "ready"'
        path.write_text(path.read_text("utf-8").replace(fields, fields + ', "pausable": True'), "utf-8")


def stop_without_waiting(root):
    """Closing now waits for started requests, which the unit tests leave unanswered."""
    for path in root.glob("tests/python/no_member.py"):
        text = path.read_text("utf-8")
        path.write_text(text.replace("addCleanup(self.client.close)", "addCleanup(self.client._engine.stop)"), "utf-8")


def build_programs(root, build):
    """Builds the release's users of libquoral. Its other test programs are tools, which this build provides."""
    examples, tests = root / "build/release/client/examples", root / "build/release/tests/integration"
    for source in [*root.glob("client/examples/*.c"), root / "client/examples/follow/follow.c"]:
        released.link(source, examples / ("example_" + source.stem), root / "client", build.library)
    for source in root.glob("tests/integration/programs/*.c"):
        if re.search(r"#include .(quoral|pool_programs)\.h", source.read_text("utf-8")):
            released.link(source, tests / source.stem, root / "client", build.library)
    for tool in pathlib.Path(build.programs, "tests/integration").iterdir():
        if not (tests / tool.name).exists():
            (tests / tool.name).symlink_to(tool)


@pytest.fixture(scope="module")
def checkout(build):
    support.need_programs("cc", "pkg-config")
    directory = support.scratch("released")

    @functools.cache
    def prepare(name):
        root = pathlib.Path(directory, name)
        root.mkdir(exist_ok=True)
        released.unpack(name, root)
        replace_product(root, build)
        allow_new_fields(root)
        stop_without_waiting(root)
        build_programs(root, build)
        return root

    return prepare


@pytest.mark.parametrize("name, file", FILES)
def test_only_the_expected_differences_fail(checkout, directory, name, file):
    root, report = checkout(name), os.path.join(directory, "report.xml")
    if file.startswith("python/"):
        os.environ["PYTHONPATH"] = str(root / "client/python/src")
    command = [sys.executable, "-m", "pytest", "-q", "tests/" + file, "--junitxml=" + report,
               "-k", "not (%s)" % " or ".join(LEFT_OUT)]
    status = subprocess.run(support.dying_with_parent(command), cwd=root, check=False).returncode
    assert status in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)

    results = ElementTree.parse(report)
    every, failed, errors, skipped = ({case.get("name") for case in results.iterfind(".//testcase" + condition)}
                                      for condition in ("", "[failure]", "[error]", "[skipped]"))
    if every == skipped:
        support.skip(results.find(".//skipped").get("message"))
    expected = {test for names, path, tests, _ in DIFFERENCES if name in names and path == file for test in tests}
    assert failed | errors == expected - skipped
