/* Periodic tasks: the first run, the interval, triggers and shutdown. */
#include "base/threads/periodic_task_shell.h"

#include <semaphore.h>

#include "tests/support/test.h"

typedef struct {
    sem_t begun, may_end;
} work_t;

static void work(void *context)
{
    work_t *self = context;
    sem_post(&self->begun);
    while (sem_wait(&self->may_end) != 0) {
        continue; /* EINTR */
    }
}

static void await(sem_t *semaphore)
{
    while (sem_wait(semaphore) != 0) {
        continue;
    }
}

TEST(an_hourly_task_runs_immediately_and_stops_without_waiting)
{
    work_t mine;
    sem_init(&mine.begun, 0, 0);
    sem_init(&mine.may_end, 0, 1);
    periodic_task_t *task = periodic_task_new("hourly", 3600, work, &mine);
    await(&mine.begun);
    periodic_task_destroy(&task);
    assert_null(task);
    periodic_task_destroy(&task);
}

TEST(a_task_runs_again_after_its_interval)
{
    work_t mine;
    sem_init(&mine.begun, 0, 0);
    sem_init(&mine.may_end, 0, 100);
    periodic_task_t *task = periodic_task_new("each second", 1, work, &mine);
    await(&mine.begun);
    await(&mine.begun);
    periodic_task_destroy(&task);
}

TEST(triggers_during_a_run_cause_one_more_run)
{
    work_t mine;
    sem_init(&mine.begun, 0, 0);
    sem_init(&mine.may_end, 0, 0);
    periodic_task_t *task = periodic_task_new("on demand", 0, work, &mine);
    periodic_task_trigger(task);
    await(&mine.begun);
    periodic_task_trigger(task);
    periodic_task_trigger(task);
    sem_post(&mine.may_end);
    await(&mine.begun);
    sem_post(&mine.may_end);
    periodic_task_destroy(&task);
    assert_int_equal(sem_trywait(&mine.begun), -1);
}
