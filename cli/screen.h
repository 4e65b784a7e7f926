/* screen: takes over the terminal for a full-screen command, and restores it when the command ends, is suspended or
 * gets a fatal signal. It uses only ECMA-48 and xterm sequences. One instance per process, owned by the main thread. */
#pragma once

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <termios.h>

#include "base/slice.h"

/* Text for screen_draw may use these. */
#define SCREEN_REVERSE "\033[7m"
#define SCREEN_PLAIN   "\033[m"

enum { SCREEN_POLLFDS = 2 };

typedef struct {
    FILE *out;
    int keyboard; /* -1 if the input is not a terminal */
    int signals;
    sigset_t handled, mask_before;
    struct termios modes_before;
} screen_t;

/* Returns whether `out` is a terminal that can move its cursor. `env` has the form of `environ`. */
bool screen_is_supported(FILE *out, char *const *env);

/* `in` may be NULL. Returns 0, or -1 with errno. */
int screen_init(screen_t *self, FILE *in, FILE *out) __attribute__((warn_unused_result));
void screen_deinit(screen_t *self);

void screen_size(const screen_t *self, size_t *columns_p, size_t *lines_p);
/* Replaces the screen's content. Each line of `text` ends with a newline, and the text must fit. */
void screen_draw(screen_t *self, slice_t text);

enum { SCREEN_IDLE = -1, SCREEN_REDRAW = -2, SCREEN_CLOSED = -3 };
void screen_pollfds(const screen_t *self, struct pollfd fds[SCREEN_POLLFDS]);
/* Handles what poll has found. Returns a typed byte or one of the values above. After Ctrl-Z, it returns when the
 * process resumes. After a fatal signal, it does not return. */
int screen_process(screen_t *self, const struct pollfd fds[SCREEN_POLLFDS]);
