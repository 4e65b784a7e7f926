/* dns_filter: selects instances by a DNS name's conditions (docs/guides/discovery.md#dns). Pure; embedded in its owner.
 *
 *     resize.service.version-2.prefer-zone-a.filter.quoral
 *
 * Each label is a condition. NAME-VALUE requires that metadata entry, and prefer-zone-ZONE prefers the instances whose
 * entry "zone" has that value. A label cannot hold capital letters or, for many programs, punctuation. It is therefore
 * not parsed but compared with the same spelling of each entry: in lower case, with a hyphen for each ASCII character
 * that is not a letter or a digit. */
#pragma once

#include "messages/limits.h"
#include "messages/services/instance.h"

enum { DNS_LABEL_BYTES_MAX = 63 };

/* Zero-initialized matches everything and prefers nothing. */
typedef struct {
    char required[LIMIT_DNS_CONDITIONS][DNS_LABEL_BYTES_MAX + 1];
    size_t required_n;
    char preferred[DNS_LABEL_BYTES_MAX + 1]; /* "zone-a", or empty */
} dns_filter_t;

/* Adds a condition. Returns false if the label is not one, or if it is one too many. */
bool dns_filter_add(dns_filter_t *self, slice_t label);
bool dns_filter_matches(const dns_filter_t *self, const instance_t *instance);
/* Returns true if the filter prefers a zone and the instance is in it. */
bool dns_filter_prefers(const dns_filter_t *self, const instance_t *instance);
