/* service_hangup: tells a terminal's hangup from a SIGHUP that means reload. Opens /dev/tty; embedded in its owner.
 *
 * The kernel signals only some processes itself. A shell relays the hangup to its jobs with an ordinary kill, shortly
 * before or after the terminal disappears. A job that was disowned gets no such signal, and keeps running. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

typedef struct {
    bool is_ignored; /* as under nohup */
    bool has_terminal;
    int64_t signal_ms, loss_ms; /* the last SIGHUP, and the terminal's loss; 0 if there was none */
} service_hangup_t;

void service_hangup_init(service_hangup_t *self);
/* Returns whether the terminal has hung up. Call it for each signal, and each second with a zeroed `info`. */
bool service_hangup_check(service_hangup_t *self, const siginfo_t *info, int64_t now_ms);
