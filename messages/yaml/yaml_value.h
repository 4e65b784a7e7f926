/* yaml_value: interprets the plain scalars of a configuration file as etcd's YAML 1.1 parser does. Pure. */
#pragma once

#include <stdbool.h>

/* Returns true for "", "~" and "null". */
bool yaml_is_null(const char *text);
/* Returns "true" or "false" for a YAML 1.1 boolean, and NULL for anything else. */
const char *yaml_bool(const char *text);
/* Converts a whole number in any notation ("1.048576e+07", "100.0", "+5000", "10_000", "0x10") to plain digits, which
 * the caller frees. Returns NULL if the text is not a whole number. */
char *yaml_integer(const char *text);
