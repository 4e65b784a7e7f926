/* yaml_diagnose: explains common mistakes in YAML files, for which libyaml only reports the token it expected. Pure. */
#pragma once

#include "base/buf.h"

/* Checks the lines `first` to `last` (counted from 0) of a UTF-8 text. Returns a message such as "line 3: there is a
 * tab …", which the caller frees, or NULL if it finds no known mistake. */
char *yaml_diagnose_lines(slice_t text, size_t first, size_t last);

/* Like yaml_diagnose_lines, for a text on which the parser fails at line `last`. Many suspicious lines are harmless, so
 * it only reports one whose removal lets the parser get further. */
char *yaml_diagnose_error(slice_t text, size_t last);
