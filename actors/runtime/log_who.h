/* log_who: who has asked for something, as members of a line in the log. Pure. */
#pragma once

#include "base/buf.h"

/* "user" and, unless it is empty, "remote". What clients say of themselves is cut to 128 octets. */
void log_who(buf_t *fields, slice_t user, slice_t address);
