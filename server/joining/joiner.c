/* Polls the contacts, makes a decision whenever something has changed, and hands the resulting actions to the shell. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "server/joining/joiner_private.h"

enum {
    POLLS_PER_TIMEOUT = 4,
    POLL_MIN_US = 50000,
    POLL_MAX_US = 500000, /* well below the time for which a leader keeps its verdict */
    RECENT_POLLS_MIN = 8,
    QUIET_POLLS = 7 /* about as long as a first election can take */
};

uint64_t joiner_draw_id(joiner_t *self)
{
    uint64_t id = prng_next(&self->prng);
    return id ? id : 1;
}

void joiner_act(joiner_t *self, joiner_action_t action, bytes_t *bytes)
{
    assert(!self->has_action && !self->is_done);
    /* A running member never changes its disk or its identity, and no other member registers. */
    assert(action.kind == JOINER_FAIL ||
           (action.kind == JOINER_REGISTERED) == (self->cfg.mode == JOINER_REGISTERING));
    assert(bytes || (action.kind != JOINER_FOUND && action.kind != JOINER_JOIN));
    bytes_unref(&self->action_bytes);
    self->action_bytes = bytes;
    self->action = action;
    self->action.bytes = bytes;
    self->action.url = self->nat_url;
    self->has_action = true;
}

void joiner_wait(joiner_t *self, char *text)
{
    free(self->status);
    self->status = text;
}

void joiner_fail(joiner_t *self, char *text)
{
    joiner_wait(self, text);
    joiner_act(self, (joiner_action_t){.kind = JOINER_FAIL, .text = text}, NULL);
}

static void set_intervals(joiner_t *self)
{
    uint64_t timeout_us = self->cfg.election_timeout_us;
    uint64_t interval_us = earlier(timeout_us / POLLS_PER_TIMEOUT, POLL_MAX_US);
    self->poll_interval_us = interval_us > POLL_MIN_US ? interval_us : POLL_MIN_US;
    uint64_t polls = 2 * timeout_us / self->poll_interval_us;
    self->recent_polls = polls > RECENT_POLLS_MIN ? polls : RECENT_POLLS_MIN;
}

joiner_t *joiner_new(const joiner_cfg_t *cfg, uint64_t now_us)
{
    assert(cfg->founders->count > 0 && cfg->founders->count <= LIMIT_MEMBERS);
    assert(cfg->mode != JOINER_REGISTERING || (cfg->cluster_id && cfg->member_id));
    joiner_t *self = xcalloc(1, sizeof *self);
    self->cfg = *cfg;
    self->cfg.name = NULL;
    self->cfg.peer_urls = self->cfg.founders = self->cfg.nat_urls = NULL;
    self->cfg.promise = self->cfg.evidence = self->cfg.configuration = (slice_t){0};
    self->name = xstrdup(cfg->name);
    urls_copy(&self->peer_urls, cfg->peer_urls);
    urls_copy(&self->founders, cfg->founders);
    self->prng.state = cfg->seed;
    self->started_us = self->listening_since_us = self->poll_due_us = now_us;
    set_intervals(self);
    /* A random first number keeps replies to an earlier process from being accepted. */
    self->poll = prng_next(&self->prng) >> 2;
    /* A member without its log has forgotten its votes, so it must not use its former ID (Raft paper, 5.2). */
    self->applicant_id = cfg->mode == JOINER_REGISTERING ? cfg->member_id : joiner_draw_id(self);
    self->status = xstrdup("");
    joiner_contacts_init(self, cfg->configuration);
    joiner_evidence_init(self, cfg->evidence);
    joiner_found_init(self, cfg->mode == JOINER_EMPTY ? cfg->promise : (slice_t){0});
    joiner_nat_init(self, cfg->nat_urls);
    if (cfg->mode == JOINER_DAMAGED && cfg->has_set_aside) {
        joiner_fail(self, xstrdup("this member's data is damaged for the second time; check the "
                                  "disk, then move set-aside/ out of the data directory"));
    }
    return self;
}

void joiner_destroy(joiner_t **self_p)
{
    joiner_t *self = *self_p;
    *self_p = NULL;
    if (self) {
        joiner_contacts_deinit(self);
        joiner_names_deinit(self);
        urls_deinit(&self->peer_urls);
        urls_deinit(&self->private_urls);
        urls_deinit(&self->founders);
        bytes_unref(&self->request);
        bytes_unref(&self->promised);
        bytes_unref(&self->evidence);
        bytes_unref(&self->action_bytes);
        free(self->name);
        free(self->obstacle);
        free(self->status);
        free(self->polled_status);
        free(self->logged_status);
        free(self);
    }
}

static void assert_invariants(const joiner_t *self)
{
    /* A founder supports one cluster at most: either a new one or a restored one. */
    assert(!self->promised || !self->restored_id);
    assert((self->promised != NULL) == (self->promised_cluster_id != 0));
    assert(self->promised || !self->is_withdrawn);
    /* A member that has a usable log stays in its own cluster, and replaces nobody. */
    if (self->cfg.mode == JOINER_REGISTERING || self->cfg.mode == JOINER_RESTORED) {
        assert(!self->promised && !self->target_cluster_id && !self->replaces);
    }
    assert(self->cfg.mode != JOINER_RESTORED || self->restored_id == self->cfg.cluster_id);
    /* Damaged data may be the last copy, so its member confirms no restore. */
    assert(self->cfg.mode != JOINER_DAMAGED || !self->restored_id);
}

static void decide(joiner_t *self, uint64_t now_us)
{
    if (joiner_evidence_save(self)) {
        return;
    }
    self->has_news = false;
    if (joiner_names_decide(self) || joiner_nat_decide(self, now_us)) {
        return;
    }
    if (self->cfg.mode == JOINER_RESTORED || !joiner_apply_decide(self)) {
        joiner_found_decide(self, now_us);
    }
    self->requested_id = 0;
    assert_invariants(self);
}

/* Logs a status only after it has lasted for several polls, so that a normal start stays quiet. */
static void review_status(joiner_t *self)
{
    bool is_same = self->polled_status && strcmp(self->polled_status, self->status) == 0;
    self->status_polls = is_same ? self->status_polls + 1 : 0;
    bool is_logged = self->logged_status && strcmp(self->logged_status, self->status) == 0;
    if (self->status_polls >= QUIET_POLLS && !is_logged && self->status[0]) {
        free(self->logged_status);
        self->logged_status = xstrdup(self->status);
        self->is_log_due = true;
    }
    free(self->polled_status);
    self->polled_status = xstrdup(self->status);
}

static void start_poll(joiner_t *self, uint64_t now_us)
{
    if (self->cfg.timeout_us && now_us - self->started_us >= self->cfg.timeout_us) {
        joiner_fail(self, xasprintf("gave up after %" PRIu64 " s: %s",
                                    self->cfg.timeout_us / 1000000, self->status));
        return;
    }
    review_status(self);
    self->poll++;
    self->poll_due_us = now_us + self->poll_interval_us;
    bytes_unref(&self->request);
    self->request = joiner_apply_request(self);
    joiner_contacts_poll(self);
    self->has_news = true;
}

/* Adds the contact's URL to the current request. Protobuf merges messages that are concatenated. */
static bytes_t *address_request(const joiner_t *self, const joiner_contact_t *contact)
{
    Quoral__JoinRequest address = QUORAL__JOIN_REQUEST__INIT;
    address.url = contact->is_founder ? contact->url : address.url;
    slice_t request = bytes_slice(self->request);
    uint8_t *data = NULL;
    bytes_t *encoded =
        bytes_alloc(request.len + quoral__join_request__get_packed_size(&address), &data);
    memcpy(data, request.data, request.len);
    quoral__join_request__pack(&address, data + request.len);
    return encoded;
}

static bool next_send(joiner_t *self, joiner_action_t *action)
{
    for (size_t i = 0; i < self->contact_count; i++) {
        joiner_contact_t *contact = &self->contacts[i];
        if (contact->is_send_due) {
            contact->is_send_due = false;
            bytes_unref(&self->action_bytes);
            self->action_bytes = address_request(self, contact);
            *action = (joiner_action_t){
                .kind = JOINER_SEND, .url = contact->url, .bytes = self->action_bytes};
            return true;
        }
    }
    return false;
}

bool joiner_next(joiner_t *self, uint64_t now_us, joiner_action_t *action)
{
    while (!self->is_done) {
        if (self->has_action) {
            *action = self->action;
            self->has_action = false;
            self->is_done = action->kind >= JOINER_FOUND;
            return true;
        }
        if (self->is_log_due) {
            self->is_log_due = false;
            *action = (joiner_action_t){.kind = JOINER_WAITING, .text = self->logged_status};
            return true;
        }
        if (self->has_news) {
            decide(self, now_us);
        } else if (next_send(self, action) || joiner_names_next_send(self, action)) {
            return true;
        } else if (now_us >= self->poll_due_us) {
            start_poll(self, now_us);
        } else {
            break;
        }
    }
    return false;
}

uint64_t joiner_deadline(const joiner_t *self)
{
    return self->is_done ? DEADLINE_NONE : self->poll_due_us;
}
