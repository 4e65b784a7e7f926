/* own_program: finds the file that starts another quorald process. Not pure; any thread. */
#pragma once

#include <limits.h>

/* Call it at startup, before an upgrade can replace the file. Without /proc, the result is argv[0]. */
void own_program_path(char path[PATH_MAX]);
