/* file_kind: recognizes compressed files, archives and encrypted files by their first bytes. Pure. */
#pragma once

#include "base/slice.h"

/* For example "compressed with gzip; decompress it first (gunzip)", to follow "the file is". NULL for other files. */
const char *file_kind_packed(slice_t head);
