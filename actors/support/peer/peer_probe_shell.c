#include "actors/support/peer/peer_probe_shell.h"

#include <assert.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "actors/support/peer/peer_join_shell.h"
#include "actors/support/peer/reach_shell.h"
#include "actors/support/peer/roster.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "net/name_cache_shell.h"

enum { FIRST_TIMEOUTS = 5 }; /* an election may take several rounds */
enum { PAUSE_MAX_US = 600000000, PROBE_TIMEOUT_US = 1000000 };

typedef struct {
    uint64_t member;
    char *url;
} probe_target_t;

struct peer_probe {
    peer_probe_cfg_t cfg;
    uint64_t cluster_id, member_id;
    uint64_t first_us;
    bytes_t *own_urls; /* the URLs that this member advertises */
    buf_t listen_urls; /* the URLs that it listens on */
    uint64_t since_us; /* when the leader was lost; 0 = there is a leader */
    uint64_t due_us, pause_us;

    /* One probe runs at a time. Its thread owns the fields from missing_us on. */
    bool has_thread;
    pthread_t thread;
    atomic_bool is_over;
    uint64_t missing_us;
    probe_target_t targets[LIMIT_JOIN_URLS]; /* this member's own URLs first */
    size_t count;
};

/* ---- lifecycle ---- */

peer_probe_t *peer_probe_new(const peer_probe_cfg_t *cfg)
{
    const peer_cfg_t *core = cfg->core;
    peer_probe_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->cfg.core = NULL;
    self->cluster_id = core->cluster_id;
    self->member_id = core->member_id;
    self->first_us = FIRST_TIMEOUTS * core->election_timeout_us;
    roster_t roster = {0};
    const roster_member_t *own = roster_decode(&roster, bytes_slice(core->configuration)) == 0
                                     ? roster_find(&roster, core->member_id)
                                     : NULL;
    self->own_urls = bytes_ref(own && bytes_len(own->urls) > 0 ? own->urls : core->urls);
    roster_deinit(&roster);
    return self;
}

void peer_probe_add_listener(peer_probe_t *self, const char *url)
{
    if (self) {
        buf_append(&self->listen_urls, ", ", self->listen_urls.len ? 2 : 0);
        buf_text(&self->listen_urls, url);
    }
}

static void end_probe(peer_probe_t *self)
{
    if (self->has_thread) {
        pthread_join(self->thread, NULL);
    }
    self->has_thread = false;
    while (self->count > 0) {
        free(self->targets[--self->count].url);
    }
}

void peer_probe_destroy(peer_probe_t **self_p)
{
    peer_probe_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        end_probe(self);
        bytes_unref(&self->own_urls);
        buf_deinit(&self->listen_urls);
        free(self);
    }
}

/* ---- the log line ---- */

static void add_text(buf_t *out, const char *between, const char *text)
{
    buf_append(out, between, out->len ? strlen(between) : 0);
    buf_text(out, text);
}

/* Returns NULL if the expected member answered at the URL. Otherwise returns the problem, which the caller frees. */
static char *describe_problem(const peer_probe_t *self, const probe_target_t *target,
                              const join_found_t *found)
{
    if (found->why) {
        return xasprintf("%s: %s", target->url, found->why);
    }
    if (found->cluster_id != self->cluster_id) {
        return xasprintf("%s: this URL belongs to a member of a different cluster (%" PRIx64
                         "); " OTHER_CLUSTER_REMEDY,
                         target->url, found->cluster_id);
    }
    if (found->member_id != target->member) {
        return xasprintf("%s: this URL belongs to a different member (%" PRIx64 ")", target->url,
                         found->member_id);
    }
    return NULL;
}

/* Logs etcd's line for a member's URL at which another cluster answers. Container entry points wait for this line. */
static void log_other_cluster(const peer_probe_t *self, const probe_target_t *target,
                              uint64_t cluster_id)
{
    self->cfg.log(self->cfg.log_context, LEVEL_WARN, ACTOR_PEER,
                  "request sent was ignored by remote peer due to cluster ID mismatch",
                  LOG_FIELDS(log_hex("remote-peer-id", target->member),
                             log_hex("remote-peer-cluster-id", cluster_id),
                             log_hex("local-member-id", self->member_id),
                             log_hex("local-member-cluster-id", self->cluster_id),
                             log_text("error", "cluster ID mismatch")));
}

static void log_result(const peer_probe_t *self, const join_found_t *found)
{
    buf_t reached = {0};
    buf_t unreached = {0};
    buf_t own = {0};
    for (size_t i = 0; i < self->count; i++) {
        const probe_target_t *target = &self->targets[i];
        char *why = describe_problem(self, target, &found[i]);
        if (self->cfg.logs_mismatch && !found[i].why && found[i].cluster_id != self->cluster_id &&
            target->member != self->member_id) {
            log_other_cluster(self, target, found[i].cluster_id);
        }
        if (why) {
            add_text(target->member == self->member_id ? &own : &unreached, "; ", why);
        } else if (target->member != self->member_id) {
            add_text(&reached, ", ", target->url);
        }
        free(why);
    }
    if (own.len > 0) {
        add_text(&own, "", "; other members connect to that URL, and this one listens on ");
        buf_append(&own, self->listen_urls.data, self->listen_urls.len);
    }
    char *duration = xasprintf("%" PRIu64 "s", self->missing_us / 1000000);
    self->cfg.log(
        self->cfg.log_context, LEVEL_WARN, ACTOR_PEER, FOUND_NO_LEADER,
        LOG_FIELDS(log_text("for", duration),
                   log_if(reached.len > 0, log_slice("reached", buf_slice(&reached))),
                   log_if(unreached.len > 0, log_slice("not-reached", buf_slice(&unreached))),
                   log_if(own.len > 0, log_slice("own-peer-url", buf_slice(&own)))));
    free(duration);
    buf_deinit(&reached);
    buf_deinit(&unreached);
    buf_deinit(&own);
}

/* ---- the probe ---- */

/* A member need not have its own CURVE certificate among the allowed keys, so its own URL gets only a TCP connect.
 * Returns NULL if one of its addresses accepts that, or else the reason, which the caller frees. */
static char *probe_own_url(const peer_probe_t *self, const char *url)
{
    name_cache_wait(slice_str(url), clock_monotonic_us(), PROBE_TIMEOUT_US);
    name_answer_t addresses = name_cache_url_addresses(url, 0);
    reach_t *own = xcalloc(addresses.count + 1, sizeof *own);
    for (size_t i = 0; i < addresses.count; i++) {
        own[i] = (reach_t){.url = url, .address = addresses.items[i]};
    }
    handshakes_excuse(self->cfg.handshakes, (unsigned)addresses.count);
    reach_try(own, addresses.count, PROBE_TIMEOUT_US);
    char *why = own[0].why ? xstrdup(own[0].why) : name_answer_explain(&addresses, url);
    for (size_t i = 0; i < addresses.count; i++) {
        if (own[i].why) {
            (void)handshakes_take_excuse(self->cfg.handshakes);
            free(own[i].why);
        } else {
            free(why);
            why = NULL;
        }
    }
    free(own);
    name_answer_deinit(&addresses);
    return why;
}

static void *run_probe(void *context)
{
    peer_probe_t *self = context;
    const char *urls[LIMIT_JOIN_URLS];
    join_found_t found[LIMIT_JOIN_URLS];
    size_t own = 0;
    for (size_t i = 0; i < self->count; i++) {
        urls[i] = self->targets[i].url;
        own += self->cfg.curve && self->targets[i].member == self->member_id;
    }
    for (size_t i = 0; i < own; i++) {
        found[i] = (join_found_t){.cluster_id = self->cluster_id,
                                  .member_id = self->member_id,
                                  .why = probe_own_url(self, urls[i])};
    }
    peer_join_look(&(join_question_t){.urls = urls + own,
                                      .count = self->count - own,
                                      .curve = self->cfg.curve,
                                      .relay = self->cfg.relay,
                                      .timeout_us = PROBE_TIMEOUT_US,
                                      .is_hasty = true,
                                      .ignores_slow_dns = true},
                   found + own);
    log_result(self, found);
    for (size_t i = 0; i < self->count; i++) {
        free(found[i].why);
    }
    atomic_store(&self->is_over, true);
    return NULL;
}

bool peer_probe_is_due(peer_probe_t *self, uint64_t now_us)
{
    if (metrics_get(self->cfg.election, METRIC_HAS_LEADER)) {
        self->since_us = 0;
        return false;
    }
    if (self->since_us == 0) {
        self->since_us = now_us;
        self->pause_us = self->first_us;
        self->due_us = now_us + self->first_us;
    }
    if (now_us < self->due_us || (self->has_thread && !atomic_load(&self->is_over))) {
        return false;
    }
    end_probe(self);
    peer_probe_add_member(self, self->member_id, self->own_urls);
    return true;
}

void peer_probe_add_member(peer_probe_t *self, uint64_t id, const bytes_t *urls)
{
    slice_t left = bytes_slice(urls);
    while (left.len > 0 && self->count < LIMIT_JOIN_URLS) {
        slice_t url = slice_take_until(&left, '\0');
        self->targets[self->count++] =
            (probe_target_t){.member = id, .url = xstrndup(url.data, url.len)};
    }
}

void peer_probe_begin(peer_probe_t *self, uint64_t now_us)
{
    self->pause_us = 2 * self->pause_us < PAUSE_MAX_US ? 2 * self->pause_us : PAUSE_MAX_US;
    self->due_us = now_us + self->pause_us;
    self->missing_us = now_us - self->since_us;
    atomic_store(&self->is_over, false);
    /* on failure, the next probe retries */
    self->has_thread = pthread_create(&self->thread, NULL, run_probe, self) == 0;
}
