/* units: parses sizes and durations for settings that count bytes, milliseconds or seconds. Pure.
 *
 * Each function returns false, and leaves *value unchanged, unless the text has a unit and its value is from 0 to
 * INT64_MAX. Callers parse numbers without a unit themselves, because the syntax of those varies. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Parses "8GiB", "1.5 MiB" or "40GB". KiB to TiB are powers of 1,024, as are Kubernetes's Ki to Ti. kB (or KB) to TB
 * are powers of 1,000. "8G" and "8gb" are rejected, because programs disagree on what they mean. */
bool units_parse_size(const char *text, int64_t *value);
/* Parses a duration such as "1m30s" as a whole number of `unit_ns`. */
bool units_parse_duration(const char *text, int64_t unit_ns, int64_t *value);
