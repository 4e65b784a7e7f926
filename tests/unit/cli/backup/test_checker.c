/* checker: real commands on a virtual clock. A file counts as uploaded if NAME.uploaded exists beside it. */
#include "cli/commands/backup/checker.h"

#include <sched.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "store/io/dir.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"
#include "tests/unit/virtual_clock.h"

enum { PERIOD_S = 15, DAY_S = 24 * 60 * 60, FILES = 3 };

static char *dir, *logged;
static size_t logged_size;
static cli_t cli;
static archive_t archive;
static checker_t checker;

static int set_up(void **state)
{
    dir = tmpdir_new_in_memory();
    cli = (cli_t){.env = environ, .err = open_memstream(&logged, &logged_size)};
    archive = (archive_t){.cli = &cli, .path = dir};
    checker = (checker_t){.archive = &archive, .command = "test -e \"${FILE%/history-*}/$NAME.uploaded\"",
                          .period_ms = PERIOD_S * INT64_C(1000)};
    assert_null(archive_open(&archive));
    return virtual_clock_set_up(state);
}

static int tear_down(void **state)
{
    checker_stop(&checker);
    archive_close(&archive);
    assert_int_equal(fclose(cli.err), 0);
    free(logged);
    tmpdir_destroy(&dir);
    return virtual_clock_tear_down(state);
}

FIXTURE(set_up, tear_down)

static void set_uploaded(const archive_chain_t *chain, size_t index, bool exists)
{
    char *file = catalog_file_path(chain->listed.path, &chain->listed.files[index]);
    char *copy = xasprintf("%s.uploaded", file);
    assert_int_equal(exists ? io_write_file(io_posix(), copy, slice_str("x")) : unlink(copy), 0);
    free(copy);
    free(file);
}

/* Adds a chain whose files are all at the destination. */
static archive_chain_t *add_chain(bool is_open)
{
    archive_chain_t *chain = NULL;
    char *path = xasprintf("%s/new", dir);
    for (size_t i = 0; i < FILES; i++) {
        char *error = NULL;
        const description_t about = {.revision = (int64_t)i + 1, .time_ms = archive_now_ms()};
        assert_int_equal(io_write_file(io_posix(), path, slice_str("x")), 0);
        assert_int_equal(archive_add(&archive, &chain, false, path, &about, &error), 0);
        set_uploaded(chain, i, true);
    }
    free(path);
    chain->is_open = is_open;
    return chain;
}

/* Advances the clock, and runs every check that is then due. Returns the number of commands. */
static int check_after(int seconds)
{
    int commands = 0;
    nanosleep(&(struct timespec){.tv_sec = seconds}, NULL);
    for (checker_step(&checker); checker.process; checker_step(&checker)) {
        siginfo_t info;
        assert_int_equal(waitid(P_PID, (id_t)checker.process, &info, WEXITED | WNOWAIT), 0);
        assert_true(++commands < 100);
    }
    return commands;
}

static bool has_logged(const char *text)
{
    assert_int_equal(fflush(cli.err), 0);
    return strstr(logged, text) != NULL;
}

TEST(a_command_is_tested_once_and_then_runs_each_period)
{
    const archive_chain_t *chain = add_chain(true);
    assert_int_equal(check_after(0), 2);
    assert_int_equal(chain->presence, PRESENCE_VERIFIED);
    assert_int_equal(check_after(PERIOD_S - 1), 0);
    assert_int_equal(check_after(1), 1);
}

TEST(closed_chains_and_pending_snapshots_are_not_checked)
{
    add_chain(false);
    add_chain(true)->uploaded = 0;
    assert_int_equal(check_after(DAY_S), 0);
}

TEST(a_command_that_always_succeeds_verifies_and_deletes_nothing)
{
    add_chain(false);
    const archive_chain_t *chain = add_chain(true);
    checker.command = "true";
    archive.is_full = true;
    check_after(0);
    assert_int_equal(chain->presence, PRESENCE_UNKNOWN);
    assert_non_null(chain->older);
    assert_true(has_logged("also succeeds for a file that does not exist"));
}

TEST(a_failing_command_backs_off_and_repeats_no_upload)
{
    const archive_chain_t *chain = add_chain(true);
    check_after(0);
    checker.command = "exit 2";
    assert_int_equal(check_after(PERIOD_S), 1);
    assert_int_equal(check_after(PERIOD_S), 1);
    assert_int_equal(check_after(PERIOD_S), 0);
    assert_int_equal(chain->presence, PRESENCE_UNKNOWN);
    assert_false(chain->must_rewind);
}

TEST(a_hanging_command_is_killed)
{
    const archive_chain_t *chain = add_chain(true);
    checker.command = "exec sleep 1000";
    checker_step(&checker);
    assert_true(checker.process > 0);
    /* Under qemu-user, posix_spawn can return before the command has its own process group. The virtual minute would
     * pass in between, and the signal would miss the command. */
    while (getpgid(checker.process) == getpgrp()) {
        sched_yield();
    }
    assert_int_equal(check_after(60), 1);
    assert_true(has_logged("timed out"));
    assert_false(chain->must_rewind);
}

TEST(a_chain_that_stays_missing_is_uploaded_again_only_once)
{
    archive_chain_t *chain = add_chain(true);
    set_uploaded(chain, 0, false);
    check_after(0);
    assert_true(chain->must_rewind && !chain->needs_successor);
    chain->must_rewind = false;
    check_after(0);
    assert_true(chain->is_given_up && !chain->must_rewind);
    checker.command = "exit 2";
    assert_int_equal(check_after(PERIOD_S), 1);
    assert_int_equal(chain->presence, PRESENCE_MISSING);
}

TEST(uploads_are_repeated_three_times_a_day)
{
    archive_chain_t *chain = add_chain(true);
    for (int loss = 1; loss <= 5; loss++) {
        check_after(loss == 5 ? DAY_S : PERIOD_S);
        set_uploaded(chain, 0, false);
        check_after(PERIOD_S);
        assert_int_equal(chain->must_rewind, loss != 4);
        assert_int_equal(chain->needs_successor, loss != 4);
        chain->must_rewind = chain->needs_successor = false;
        set_uploaded(chain, 0, true);
    }
}

TEST(a_full_disk_loses_one_chain_at_a_time_and_never_the_newest)
{
    char *oldest = xstrdup(add_chain(false)->listed.path);
    const archive_chain_t *middle = add_chain(false);
    const archive_chain_t *newest = add_chain(false);
    archive.is_full = true;
    check_after(0);
    assert_true(dir_is_missing(io_posix(), oldest));
    assert_ptr_equal(newest->older, middle);
    for (int i = 0; i < 2; i++) {
        archive.is_full = true;
        check_after(PERIOD_S);
        assert_ptr_equal(archive.newest, newest);
        assert_null(newest->older);
    }
    free(oldest);
}

TEST(a_chain_stays_if_the_destination_lacks_any_of_its_files)
{
    archive_chain_t *old = add_chain(false);
    add_chain(true);
    archive.is_full = true;
    for (size_t i = 0; i < FILES; i++) {
        set_uploaded(old, i, false);
        check_after(PERIOD_S);
        assert_ptr_equal(archive.newest->older, old);
        assert_int_equal(old->presence, PRESENCE_MISSING);
        old->must_rewind = false;
        set_uploaded(old, i, true);
    }
}

TEST(a_chain_may_be_pruned_during_its_check)
{
    archive_chain_t *old = add_chain(false);
    const archive_chain_t *newest = add_chain(false);
    archive.is_full = true;
    checker.command = "exit 1";
    checker_step(&checker);
    assert_true(checker.process > 0);
    archive_delete(&archive, old);
    check_after(0);
    assert_int_equal(newest->presence, PRESENCE_UNKNOWN);
}
