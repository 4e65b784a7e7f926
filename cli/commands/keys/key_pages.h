/* key_pages: iterates over the keys under a prefix, in key order and at one revision, fetching them page by page. One
 * owner. */
#pragma once

#include "cli/cli.h"

typedef struct key_pages {
    cli_t *cli;
    /* Request for the next page; the first page fixes its revision. */
    Etcdserverpb__RangeRequest range;
    Etcdserverpb__RangeResponse *page;
    size_t at; /* index of the current key in `page` */
    bool is_last;
    bool is_given; /* `page` is borrowed */
    int code;      /* exit code after a failure, which has been printed */
} key_pages_t;

/* Starts at `revision`, or at the latest one if that is 0. The client must be connected. */
void key_pages_begin(key_pages_t *self, cli_t *cli, const char *prefix, int64_t revision);
/* Alternative to key_pages_begin that iterates over one borrowed page, without a server. */
void key_pages_borrow(key_pages_t *self, Etcdserverpb__RangeResponse *page);
void key_pages_end(key_pages_t *self);
/* Fetches the next page, which may be empty. Returns false at the end or on failure. */
bool key_pages_next(key_pages_t *self);

/* key_pages_key returns the current key, or NULL at the end or on failure. key_pages_advance moves to the next. */
const Mvccpb__KeyValue *key_pages_key(key_pages_t *self);
void key_pages_advance(key_pages_t *self);
