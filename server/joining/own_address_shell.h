/* own_address_shell: applies own_address.h to this machine. Looks up names, reads files, and blocks the main thread. */
#pragma once

#include "actors/support/curve/curve_shell.h"
#include "net/tls/tls_relay_shell.h"
#include "server/log/log_shell.h"
#include "server/options/options.h"

typedef struct {
    log_t *log;
    curve_domain_t *curve; /* for peers; NULL without CURVE */
    tls_relay_t *relay;
    /* The member's ID and newest configuration; 0 and empty if it has none. A member that the configuration lists never
     * waits. */
    uint64_t member_id;
    slice_t configuration;
    uint64_t timeout_us; /* the longest wait for DNS records; 0 = no limit */
    const char *nat_url; /* as in own_facts_t */
    urls_t *nat_urls;    /* receives those of own_address_t; may be NULL */
} own_address_cfg_t;

/* Sets the advertised URLs, join.is_founder and join.other_hosts. Returns NULL, or an error that the caller frees. */
char *own_address_apply(const own_address_cfg_t *cfg, options_t *options)
    __attribute__((warn_unused_result));
/* Names a founder after its entry in --join, if its name would be a container's ID. That ID changes whenever the
 * container is recreated, and a member that has lost its data can replace its former self only under the same name. */
void own_address_name_container(options_t *options);
/* Runs own_address_check_unique on the present DNS records. */
char *own_address_check_founder(const options_t *options) __attribute__((warn_unused_result));
/* Returns false only if this member is certainly not a founder. Does not wait for DNS records to appear. */
bool own_address_may_be_founder(const options_t *options);
