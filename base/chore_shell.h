/* chore: the same work again and again, on a thread of its own. Threads. */
#pragma once

typedef struct chore chore_t;

/* The work is done at once and then every `pause_s` seconds; 0: only when somebody asks. `name`: as in thread_start. */
chore_t *chore_new(const char *name, unsigned pause_s, void (*work)(void *context), void *context);
/* Waits for work that is under way, and for nothing else. Nulls the pointer; accepts NULL. */
void chore_destroy(chore_t **self_p);

/* The work begins once more after this, however often it is asked for meanwhile. Does not wait for it. Any thread. */
void chore_ask(chore_t *self);
