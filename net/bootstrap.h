/* bootstrap: parses --initial-cluster, and computes the member ids and the cluster id on which all initial members
 * agree. Pure. The order and the error texts of the checks are etcd's. Ids are computed from the URLs as written, never
 * from resolved addresses. */
#pragma once

#include "base/bytes.h"
#include "net/url_match.h"

typedef struct {
    const char *name;
    const char *cluster; /* "name=url,name=url" */
    bool is_given;       /* --initial-cluster was set; if not, errors suggest it */
    const char *token;
    const urls_t *peer_urls; /* this member's URLs */
    bool is_joining;         /* joining a running cluster, which may have other members */
    const host_lookup_t
        *names; /* For comparing peer_urls with the list. If NULL, names are not resolved. */
} bootstrap_cfg_t;

typedef struct {
    uint64_t id; /* for a new cluster; a joining member is assigned its id by the cluster */
    char *name;
    urls_t urls;
} bootstrap_member_t;
typedef struct {
    bootstrap_member_t *members; /* sorted by id */
    size_t count;
    const bootstrap_member_t *own;
    uint64_t cluster_id; /* for a new cluster */
    bool is_restoring;   /* as in quoral.Configuration */
} bootstrap_t;

/* Fills *out. Returns NULL, or an error that the caller frees. Call bootstrap_deinit in either case. */
char *bootstrap_read(const bootstrap_cfg_t *cfg, bootstrap_t *out)
    __attribute__((warn_unused_result));
void bootstrap_deinit(bootstrap_t *self);
/* Returns the peer URLs of all other members. The caller frees the array; the strings are borrowed. */
const char **bootstrap_other_urls(const bootstrap_t *self, size_t *count);
/* Returns the configuration that every initial member writes as the first entry of its log. */
bytes_t *bootstrap_configuration(const bootstrap_t *self);
/* Returns the value of --initial-cluster for a cluster of one member. The caller frees it. */
char *bootstrap_alone(const char *name, const urls_t *peer_urls);
