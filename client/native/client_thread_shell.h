/* client_thread_shell: starts the library's background threads, and wakes threads at a given time. Not pure. */
#pragma once

#include <pthread.h>
#include <stdint.h>

uint64_t client_now_us(void);

/* Starts a thread with all signals blocked, so that it receives none of the application's. Returns 0 or an errno
 * value. */
int client_thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg)
    __attribute__((warn_unused_result));

/* A condition variable whose waits do not depend on the wall clock. A wait ends after a second at the latest, because
 * its clock stops while the machine sleeps. */
void client_cond_init(pthread_cond_t *cond);
void client_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t timeout_us);
/* Returns the timeout for poll that ends at `until_us`, rounded up. */
int client_poll_ms(uint64_t until_us, uint64_t now_us);

/* Returns a timer descriptor on the clock of client_now_us, or -1 with errno set. */
int client_timer_new(void);
/* Clears the timer, and makes it readable from `at_us`, which is above 0. UINT64_MAX means never. */
void client_timer_set(int fd, uint64_t at_us);
