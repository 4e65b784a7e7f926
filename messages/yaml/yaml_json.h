/* yaml_json: rewrites the parts of JSON that libyaml rejects, so that one parser reads both formats. Pure. */
#pragma once

#include "base/buf.h"

/* Appends YAML with the same meaning and line numbers as `text`. A text that is not JSON is appended unchanged. */
void yaml_from_json(slice_t text, buf_t *out);
