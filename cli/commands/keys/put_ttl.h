/* put_ttl: the leases for `put --ttl`, alone or in a transaction. They are granted just before the write, so that
 * waiting for input does not shorten a key's life. Embedded; one owner. */
#pragma once

#include "cli/cli.h"

typedef struct {
    struct {
        Etcdserverpb__PutRequest *request; /* borrowed */
        int64_t ttl_s;
    } * puts;
    size_t count, capacity;
} put_ttl_t; /* zero-initialized is empty */

/* The next two functions return 0, or print the error and return an exit code. */

/* Remembers the request if its flags include --ttl. */
int put_ttl_add(put_ttl_t *self, cli_t *cli, const flags_t *flags,
                Etcdserverpb__PutRequest *request) __attribute__((warn_unused_result));
/* Grants one lease for each TTL, and sets it in the requests. */
int put_ttl_grant(const put_ttl_t *self, cli_t *cli) __attribute__((warn_unused_result));
void put_ttl_deinit(put_ttl_t *self);
