/* own_address: works out whether a member that runs with --join is a founder, and which URLs it advertises
 * (docs/reference/configuration.md). Pure: the caller supplies the facts about the network. */
#pragma once

#include "server/options/options.h"

typedef struct {
    const host_lookup_t *names;
    bool (*is_local)(void *context, const struct in6_addr *address);
    /* Returns whether the address is in the subnet of one of the machine's interfaces. */
    bool (*is_on_link)(void *context, const struct in6_addr *address);
    /* Finds the local address from which `target` is reached. If `target` is NULL, finds the machine's only address
     * apart from loopback and link-local ones. Returns false if there is none. */
    bool (*find_source)(void *context, const struct in6_addr *target, struct in6_addr *source);
    /* Returns whether the certificate in the file `path` is valid for the host. */
    bool (*is_certified)(void *context, const char *path, const char *host);
    /* Returns whether the port of `url` accepts connections at this IP address. */
    bool (*is_reachable)(void *context, const char *url, const char *address);
    void *context;

    urls_t key_urls;  /* with peer CURVE: the peer URLs in this member's key file */
    urls_t last_urls; /* for a member that has data: its peer URLs in the cluster's configuration */
    bool was_founder; /* likewise */
    const char *nat_url; /* the one of `nat_urls` that has proved to lead to this member, or NULL */
} own_facts_t;

/* What a later attempt, with more DNS records, could change. */
typedef enum {
    OWN_CERTAIN,
    OWN_MAY_HAVE_NAME, /* the member's own DNS name does not resolve, so the URLs have an IP address */
    OWN_MAY_BE_FOUNDER, /* a founder's name does not resolve, and may be this member's */
    OWN_UNKNOWN         /* no URLs were found; this never applies if there are `last_urls` */
} own_certainty_t;

typedef struct {
    bool is_founder;
    urls_t peer_urls, client_urls;
    urls_t other_hosts; /* as in join_options_t */
    urls_t nat_urls; /* for a new member: the entries of --join that may lead to it through NAT */
    own_certainty_t certainty;
    char *doubt; /* unless OWN_CERTAIN: the reason, for the log */
} own_address_t;

/* Returns NULL, or an error that the caller frees. Call own_address_deinit in either case. */
char *own_address_find(const options_t *options, const own_facts_t *facts, own_address_t *out)
    __attribute__((warn_unused_result));
void own_address_deinit(own_address_t *self);

/* Returns why this member must not found a cluster, if its entry in --join is a name for several hosts: each of them
 * would take itself for that founder. Otherwise returns NULL. Of the facts, it uses only `names`, `is_local` and
 * `is_reachable`. The caller frees the text. */
char *own_address_check_unique(const options_t *options, const own_facts_t *facts);
