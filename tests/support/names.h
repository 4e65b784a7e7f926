/* names: what host names stand for, for the whole test program: its getaddrinfo takes the place of the C library's,
 * in ZeroMQ too. No name server is asked about these, so nothing depends on one:
 *   four.test, six.test   127.0.0.1, ::1
 *   many.test             127.0.0.2, 127.0.0.3 and 127.0.0.1
 *   slow.test             127.0.0.1, after NAMES_SLOW_US
 *   changing.test         as set by names_change
 *   nobody.test           nothing, at once
 *   stuck.test            no answer before names_release, nor again after names_stick */
#pragma once

#include <stdbool.h>

enum { NAMES_SLOW_US = 1500000 };

/* Makes changing.test resolve like `host`, a string literal. With NULL, its name server fails. */
void names_change(const char *host);

/* Somebody waits for stuck.test, or has waited. */
bool names_asked(void);
/* stuck.test stands for nothing from now on. Before ZeroMQ is ended. */
void names_release(void);
/* Nobody has waited for stuck.test, and from now on somebody may. */
void names_stick(void);
