/* virtual_clock: makes single-threaded tests of code with real sockets and timeouts independent of the machine's speed.
 *
 * While it runs, the monotonic clock advances only when the code would wait: poll() with nothing ready and nanosleep()
 * return at once and add their timeout to the clock. It is part of the program unit_tests, whose link redirects these
 * functions. Shared libraries keep the real ones. */
#pragma once

/* Calls `before_poll`, unless it is NULL, at the start of each poll(). Fake servers take their turn there. */
void virtual_clock_start(void (*before_poll)(void));
void virtual_clock_stop(void);
/* Makes work take time: until the next start, each reading also advances the clock. */
void virtual_clock_advance_on_reading(int micros);

/* A fixture that runs the clock, without `before_poll`, for one test. */
int virtual_clock_set_up(void **state);
int virtual_clock_tear_down(void **state);
