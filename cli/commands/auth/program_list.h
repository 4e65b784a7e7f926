/* program_list: parses the input of `credentials apply`. Each line has the arguments of one `credentials create`, with
 * a shell's quotes and comments. A misread line would revoke permissions, so anything doubtful is an error. Pure. */
#pragma once

#include "base/bytes.h"
#include "cli/commands/auth/credentials_grants.h"

enum { PROGRAM_LIST_BYTES_MAX = 1 << 20 };

typedef struct {
    char *user;
    char *output;   /* NULL without --output */
    char *lifetime; /* the text of --expires */
    uint64_t lifetime_s;
    credentials_grants_t grants; /* at least one */
} program_entry_t;

typedef struct {
    program_entry_t *items;
    size_t count, capacity;
} program_list_t;

/* Returns NULL and at least one program, or an error that the caller frees, in which case *out is empty. */
char *program_list_parse(slice_t content, program_list_t *out) __attribute__((warn_unused_result));
bool program_list_has(const program_list_t *self, const char *user);
void program_list_deinit(program_list_t *self);
