/* go_value: parses and formats booleans, numbers and durations as Go's strconv and time packages do, so that command
 * lines and files written for etcd mean the same here. On invalid input the value is left unchanged. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* strconv's error messages. The functions below that return a string return one of these, or NULL on success. */
extern const char go_invalid_syntax[];
extern const char go_out_of_range[];

/* Accepts 1, t, T, TRUE, true, True, 0, f, F, FALSE, false and False. */
const char *go_parse_bool(const char *text, bool *value) __attribute__((warn_unused_result));
/* Base 0 accepts Go's literal syntax: decimal, 0x, 0o, 0b, a leading 0 for octal, and underscores between digits. `max`
 * must have the form 2^n - 1. */
const char *go_parse_uint(const char *text, int base, uint64_t max, uint64_t *value)
    __attribute__((warn_unused_result));
const char *go_parse_int(const char *text, int base, int64_t *value)
    __attribute__((warn_unused_result));
/* Parses "1h2m3.5s", "10ms" or "0". On failure, returns false and sets *error_p to Go's message, which the caller
 * frees. `error_p` may be NULL. */
bool go_parse_duration(const char *text, int64_t *nanoseconds, char **error_p);

enum { GO_DURATION_BYTES = 32 };
/* Formats as time.Duration does, for example "1m0s" or "1.5ms". */
void go_format_duration(int64_t nanoseconds, char text[GO_DURATION_BYTES]);
