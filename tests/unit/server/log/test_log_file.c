/* log_file: lines that are written while the rotation thread is in the middle of its work. */
#include <semaphore.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "server/log/log_file_shell.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

enum { FILE_BYTES = 1 << 20, PATIENCE_S = 60 };

static sem_t switched;
static sem_t may_continue;

/* Holds the rotation thread right after it has pointed the descriptor to the new file. */
int dup3(int from, int to, int flags)
{
    int rc = (int)syscall(SYS_dup3, from, to, flags);
    sem_post(&switched);
    sem_wait(&may_continue);
    return rc;
}

static void fill(log_file_t *file)
{
    assert_int_equal(ftruncate(log_file_descriptor(file), FILE_BYTES), 0);
    log_file_written(file, FILE_BYTES);
}

static bool is_rotated(void)
{
    return sem_timedwait(&switched, &(struct timespec){.tv_sec = time(NULL) + PATIENCE_S}) == 0;
}

FIXTURE(tmpdir_set_up, tmpdir_tear_down)

TEST(a_file_that_fills_up_during_a_rotation_is_rotated_too)
{
    sem_init(&switched, 0, 0);
    sem_init(&may_continue, 0, 0);
    char *path = xasprintf("%s/quoral.log", tmpdir);
    log_file_t *file = NULL;
    assert_null(log_file_open(path, &(log_rotation_t){.size_max = FILE_BYTES}, &file));
    log_file_start(file, NULL, NULL);
    fill(file);
    assert_true(is_rotated());
    fill(file);
    sem_post(&may_continue);
    assert_true(is_rotated());
    sem_post(&may_continue);
    log_file_close(&file);
    free(path);
}
