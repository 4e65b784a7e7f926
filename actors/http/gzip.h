/* gzip: a whole text compressed (RFC 1952). Pure; holds no memory between calls. */
#pragma once

#include "base/buf.h"

/* Appends. False = not done, and `out` is as it was: send it uncompressed. */
bool gzip_text(buf_t *out, slice_t text);
/* Appends what was compressed. For files of this program, which are small. False = it is no gzip, or not whole. */
bool gunzip_text(buf_t *out, slice_t packed);
