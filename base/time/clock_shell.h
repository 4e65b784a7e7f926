/* clock: the only module that reads the system clocks.
 *
 * An actor's core never calls it. It receives the time as an argument and returns its next deadline (deadline.h), and
 * it limits a slice of a long job by counting work (budget.h). The simulator can therefore replay a run exactly. */
#pragma once

#include <stdint.h>

uint64_t clock_monotonic_us(void); /* never jumps; microseconds from an arbitrary point */
/* Like clock_monotonic_us, but keeps running while the machine is suspended, as lease TTLs do. */
uint64_t clock_boot_us(void);
/* A much cheaper clock_monotonic_us that lags by one kernel tick, or by several on a busy virtual machine. */
uint64_t clock_coarse_us(void);
uint64_t clock_thread_cpu_us(void); /* the CPU time of the calling thread; costs a system call */
uint64_t clock_unix_us(void);       /* wall-clock time since 1970; may jump */
/* Converts a deadline to a poll() timeout in milliseconds. The result is rounded up, is 0 if the deadline has passed,
 * and is at most one minute. */
int clock_poll_ms(uint64_t deadline_us);
uint64_t clock_random_seed(void); /* from the kernel, for prngs and for this run's origin id */
