/* man: a program's page for `man`, made from the tree of commands that its help is made of. Pure. */
#pragma once

#include "base/buf.h"
#include "cli/program.h"

void program_print_man(const program_t *program, const char *version, buf_t *out);
