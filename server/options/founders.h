/* founders: parses the value of --join, and finds a member's name in it. Pure. */
#pragma once

#include "net/urls.h"

enum { FOUNDERS_DEFAULT_PORT = 2380 };

/* Parses a comma-separated list of [NAME=][SCHEME://]HOST[:PORT]. An entry without a scheme gets `scheme`. On success,
 * *urls has one URL for each founder, and (*names_p)[i] is the NAME of urls->items[i], or "". Returns NULL, or an error
 * that the caller frees. Call founders_deinit in either case. */
char *founders_parse(const char *text, const char *scheme, urls_t *urls, char ***names_p)
    __attribute__((warn_unused_result));
void founders_deinit(urls_t *urls, char ***names_p);
/* Adds the entries of `text` to *list_p, which is NULL or allocated, unless it already had them. */
void founders_append(char **list_p, const char *text);

/* Returns the only founder whose entry has this name, or NULL. An entry has the name before its "=", if there is one.
 * Otherwise it has the name of its host, where either of the two may be shortened to its first DNS label. */
const url_t *founders_find_name(const urls_t *urls, char *const *names, const char *name);

/* Adds the URL that has this host, and the scheme and port of `model`. Does nothing if the list is full. */
void founders_add_host(urls_t *urls, const url_t *model, const char *host);
