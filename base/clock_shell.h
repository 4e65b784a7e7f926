/* clock: the only place that reads time. */
#pragma once

#include <stdint.h>

uint64_t clock_monotonic_us(void); /* never jumps; microseconds from an arbitrary point */
/* The same, but it goes on while the machine sleeps, as leases do. */
uint64_t clock_boot_us(void);
/* As the first, behind by up to a tick of the kernel (at most 10 ms), for a fraction of the price. */
uint64_t clock_rough_us(void);
uint64_t clock_unix_us(void); /* the wall's clock, since 1970; for people, it may jump */
/* What poll() is to wait for until then, in milliseconds: rounded up, 0 when it has come, at most a minute. */
int clock_poll_ms(uint64_t deadline_us);
uint64_t clock_random_seed(void); /* from the kernel, for prngs and for this run's origin id */
