/* disk_watch: a hung file system does not block callers that ask for the free space. */
#include "server/storage/disk_watch_shell.h"

#include <semaphore.h>

#include "tests/support/test.h"

typedef struct {
    sem_t asked, answers;
    uint64_t left;
} disk_t;

static disk_capacity_t measure(void *context)
{
    disk_t *disk = context;
    sem_post(&disk->asked);
    while (sem_wait(&disk->answers) != 0) {
        continue; /* EINTR */
    }
    return (disk_capacity_t){.left = disk->left};
}

TEST(the_latest_measurement_is_returned_without_waiting_for_the_disk)
{
    disk_t disk = {.left = 7};
    sem_init(&disk.asked, 0, 0);
    sem_init(&disk.answers, 0, 1); /* the first measurement is taken at startup */
    disk_watch_t *watch = disk_watch_new(measure, &disk);
    sem_wait(&disk.asked);
    disk.left = 5;
    assert_int_equal(disk_watch_latest(watch).left, 7);
    sem_wait(&disk.asked); /* this measurement hangs */
    assert_int_equal(disk_watch_latest(watch).left, 7);
    assert_int_equal(disk_watch_latest(watch).left, 7);
    sem_post(&disk.answers);
    while (disk_watch_latest(watch).left == 7) {
        sem_post(&disk.answers); /* for any further measurement that was requested */
    }
    assert_int_equal(disk_watch_latest(watch).left, 5);
    sem_post(&disk.answers); /* one may be in progress, and one more requested */
    sem_post(&disk.answers);
    disk_watch_destroy(&watch);
    sem_destroy(&disk.asked);
    sem_destroy(&disk.answers);
}
