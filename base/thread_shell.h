/* thread: a thread beside the actors. */
#pragma once

#include <pthread.h>

/* Signals are for main, so it gets none. `name`: what top -H shows, up to 15 characters. Aborts if there can be none,
 * which is as good as no memory. */
pthread_t thread_start(const char *name, void *(*run)(void *context), void *context);
