/* Publication: the member's name and client URLs go through the log, so that every member knows them, those
 * of a learner, too; the leader also sets the cluster's version, and raises its feature level whenever all members'
 * processes have a higher one. Only then does the member say that it
 * serves. One proposal at a time; again only after the request timeout, or when it was refused. A store
 * that comes from another member may show that it was applied without a result for us. */
#include "actors/gateway/api/cluster/api_cluster.h"

#include <assert.h>

#include "messages/field_numbers.h"
#include "messages/version.h"
#include "store/mvcc/meta/history_use.h"

enum { REFUSED_RETRY_US = 200 * 1000 };

typedef struct {
    call_t request;  /* owns the proposal in flight; request_id 0 = none */
    bool check;      /* the applied state must be checked at retry_us */
    bool announced;  /* the "ready" line has been logged */
    bool done;       /* nothing is left to propose */
    uint64_t due_us; /* when the proposal times out */
    uint64_t attributes_next_us, version_next_us, level_next_us; /* earliest retries */
    uint64_t secure_next_us;
    uint64_t proposed_level;
    uint64_t retry_us;
    bool is_level_logged; /* a restored cluster's level is in the log, or has been proposed */
    uint32_t native_port; /* to publish */
} publish_t;

static void check_soon(api_t *self, publish_t *publish)
{
    publish->check = true;
    publish->retry_us = self->now_us;
}

/* Our own proposal has been applied or refused. */
static void retry(api_t *self, publish_t *publish, bool refused)
{
    if (refused) { /* it is idempotent: no need to wait for what may have become of it */
        publish->attributes_next_us = self->now_us + REFUSED_RETRY_US;
        publish->version_next_us = self->now_us + REFUSED_RETRY_US;
        publish->level_next_us = self->now_us + REFUSED_RETRY_US;
        publish->secure_next_us = self->now_us + REFUSED_RETRY_US;
        publish->is_level_logged = false;
    }
    check_soon(self, publish);
}

static void propose(api_t *self, publish_t *publish, uint32_t field, const buf_t *request)
{
    api_propose_own(self, &publish->request, field, buf_slice(request));
}

static void propose_attributes(api_t *self, publish_t *publish)
{
    buf_t attributes = {0};
    buf_t request = {0};
    if (self->cfg.name[0]) {
        buf_field_bytes(&attributes, PB_MEMBER_ATTRIBUTES_NAME, slice_str(self->cfg.name));
    }
    for (size_t i = 0; i < self->cfg.client_url_count; i++) {
        buf_field_bytes(&attributes, PB_MEMBER_ATTRIBUTES_CLIENT_URLS,
                        slice_str(self->cfg.client_urls[i]));
    }
    buf_field_u64(&attributes, PB_MEMBER_ATTRIBUTES_NATIVE_PORT, publish->native_port);
    buf_field_u64(&request, PB_CLUSTER_MEMBER_ATTR_SET_REQUEST_MEMBER_ID, self->cfg.member_id);
    buf_field_bytes(&request, PB_CLUSTER_MEMBER_ATTR_SET_REQUEST_MEMBER_ATTRIBUTES,
                    buf_slice(&attributes));
    propose(self, publish, OP_MEMBER_ATTR_SET, &request);
    buf_deinit(&attributes);
    buf_deinit(&request);
}

static void propose_version(api_t *self, publish_t *publish)
{
    buf_t request = {0};
    buf_field_bytes(&request, PB_CLUSTER_VERSION_SET_REQUEST_VER, slice_str(API_CLUSTER_VERSION));
    propose(self, publish, OP_CLUSTER_VERSION_SET, &request);
    buf_deinit(&request);
}

static void propose_level(api_t *self, publish_t *publish, uint64_t level)
{
    buf_t request = {0};
    publish->proposed_level = level;
    buf_field_u64(&request, PB_FEATURE_LEVEL_SET_LEVEL, level);
    buf_field_u64(&request, PB_FEATURE_LEVEL_SET_DEFAULT_QUOTA, self->cfg.quota.has_default);
    api_propose_leading(self, &publish->request, OP_FEATURE_LEVEL_SET, buf_slice(&request));
    buf_deinit(&request);
}

/* Members are replaced by earlier and later versions at any time: each time peer says so, this is looked at again. */
static bool may_raise_level(const api_t *self)
{
    return self->role.role == ROLE_LEADER && self->peers_level > self->level;
}

/* A managed member's name is set by its registration with the leader, not by this proposal. */
static bool is_published(const api_t *self, const Quoral__ConfigurationMember *me)
{
    if ((!me->is_managed && strcmp(me->name, self->cfg.name) != 0) ||
        me->n_client_urls != self->cfg.client_url_count) {
        return false;
    }
    for (size_t i = 0; i < me->n_client_urls; i++) {
        if (strcmp(me->client_urls[i], self->cfg.client_urls[i]) != 0) {
            return false;
        }
    }
    return true;
}

/* 0 = *same says whether the cluster's version is ours; < 0. */
static int version_is_set(const kv_reader_t *reader, bool *same)
{
    kv_value_t value;
    *same = false;
    int rc = mvcc_meta_get(reader, "cluster_version", &value);
    if (rc == 0) {
        *same = slice_equal(kv_value_slice(&value), slice_str(API_CLUSTER_VERSION));
        kv_value_deinit(&value);
    }
    return rc < 0 ? rc : 0;
}

/* Once per request timeout. */
static bool may_propose(api_t *self, publish_t *publish, uint64_t *next_us)
{
    if (publish->request.request_id) {
        return false;
    }
    if (self->now_us < *next_us) {
        publish->check = true;
        publish->retry_us = *next_us;
        return false;
    }
    *next_us = self->now_us + self->cfg.request_timeout_us;
    publish->due_us = *next_us;
    return true;
}

/* What tests and tools wait for in the log: once per start. */
static void announce(api_t *self, publish_t *publish)
{
    if (!publish->announced) {
        publish->announced = true;
        outbox_log(self->out, LEVEL_INFO, "ready to serve client requests", NULL);
    }
}

/* Nobody waits for its result any more. */
static void end_request(api_t *self, publish_t *publish, bool success)
{
    call_t *request = &publish->request;
    if (request->request_id) {
        api_measured(self, request, success);
        if (success) {
            bytes_unref(&request->proposal);
        }
        api_end_request(self, request);
    }
}

/* Else nothing is left to do. */
static void raise_level(api_t *self, publish_t *publish)
{
    /* A new cluster may raise its level in two steps: to the floor, and then to what all members have reported. */
    if (publish->proposed_level != 0 && self->level >= publish->proposed_level) {
        publish->proposed_level = 0;
        publish->level_next_us = self->now_us;
    }
    if (!may_raise_level(self)) {
        publish->done = true;
        end_request(self, publish, true);
    } else if (!outbox_room(self->out, ACTOR_REPLICATOR)) {
        retry(self, publish, true);
    } else if (may_propose(self, publish, &publish->level_next_us)) {
        propose_level(self, publish, self->peers_level);
    }
}

/* Only a restored cluster has a feature level before it has a version. That level was set by quoralutl and not by an
 * entry, so a member that an older quoralutl restored has a lower one. The first leader therefore writes its level to
 * the log before it sets the version. */
static void publish_version(api_t *self, publish_t *publish)
{
    if (self->level == 0 || publish->is_level_logged) {
        if (may_propose(self, publish, &publish->version_next_us)) {
            propose_version(self, publish);
        }
    } else if (!outbox_room(self->out, ACTOR_REPLICATOR)) {
        retry(self, publish, true);
    } else if (may_propose(self, publish, &publish->version_next_us)) {
        publish->is_level_logged = true;
        publish->version_next_us = self->now_us;
        propose_level(self, publish, self->level);
    }
}

/* The leader makes the store match the cluster secret, which all members that can connect to it share. */
static void secure(api_t *self, publish_t *publish)
{
    if (may_raise_level(self)) {
        raise_level(self, publish);
    } else if (self->role.role == ROLE_LEADER && self->level >= LEVEL_FLOOR &&
               may_propose(self, publish, &publish->secure_next_us)) {
        buf_t request = {0};
        credential_encode(&self->cfg.secret->built_in, PB_SECURE_REQUEST_BUILT_IN, &request);
        credential_encode(&self->cfg.secret->first_root, PB_SECURE_REQUEST_FIRST_ROOT, &request);
        propose(self, publish, OP_SECURE, &request);
        buf_deinit(&request);
    }
}

/* A forced history is dated by its first entry with a timestamp, which must not wait for a client. The leader therefore
 * sets the version again. Returns 0 or < 0. */
static int history_is_dated(const api_t *self, bool *is_dated)
{
    history_use_t use;
    int rc = history_use_read(self->view->reader, &use);
    *is_dated = self->cfg.history.count < 2 || use.id == api_history_id(self);
    return rc;
}

/* A learner from `member add` refuses most requests, until --join has registered it as a read replica. */
static bool awaits_registration(const api_t *self)
{
    return self->cfg.uses_join && self->is_learner && self->members->voters > 0;
}

static void look(api_t *self, publish_t *publish)
{
    bool version_set = false;
    int rc = api_refresh_view(self);
    if (rc == 0) {
        rc = version_is_set(self->view->reader, &version_set);
    }
    if (rc == 0 && version_set) {
        rc = history_is_dated(self, &version_set);
    }
    if (rc < 0) {
        api_broken(self, rc);
        return;
    }
    const Quoral__Configuration *members = self->members;
    const Quoral__ConfigurationMember *me =
        members ? configuration_member(members, self->cfg.member_id) : NULL;
    self->is_published = me && is_published(self, me);
    if (!self->is_published || me->native_port != publish->native_port) {
        if (may_propose(self, publish, &publish->attributes_next_us)) {
            propose_attributes(self, publish);
        }
    } else if (!version_set && self->role.role == ROLE_LEADER) {
        publish_version(self, publish);
    } else if (api_awaits_secret(self)) {
        secure(self, publish);
    } else if (!api_is_restoring(self) && !awaits_registration(self) &&
               !api_is_recommitting(self)) {
        announce(self, publish);
        raise_level(self, publish);
    }
}

static bool can_propose(const api_t *self)
{
    return self->store && !api_is_fenced(self) && self->role.leader != 0 && !self->is_stopping;
}

/* The ZeroMQ port is published only in a cluster that uses --join. In any other, a member of an earlier version would
 * ignore it, and its store would then differ from the others. A member that does not use --join yet keeps a loopback
 * port to itself. */
static void update_native_port(api_t *self, publish_t *publish)
{
    bool is_public = self->cfg.uses_join || !self->cfg.native_is_local;
    uint32_t port = is_public && self->members && self->members->voters > 0 ? self->native_port : 0;
    if (port != publish->native_port) {
        publish->native_port = port;
        publish->attributes_next_us = self->now_us; /* a new proposal needs no retry delay */
        publish->done = !self->cfg.publishes;
        check_soon(self, publish);
    }
}

/* A read replica that expires loses its entry. When it has rejoined, it has to publish itself again. */
static void check_readmission(api_t *self, publish_t *publish)
{
    if (!publish->done || !self->cfg.publishes || !self->members || self->members->voters == 0) {
        return;
    }
    const Quoral__ConfigurationMember *me =
        configuration_member(self->members, self->cfg.member_id);
    if (me && !is_published(self, me)) {
        publish->done = false;
        check_soon(self, publish);
    }
}

static void flush(api_t *self, void *state)
{
    publish_t *publish = state;
    if (!can_propose(self)) {
        return;
    }
    if (self->cfg.sibling_index && !self->is_published && self->members) {
        const Quoral__ConfigurationMember *me =
            configuration_member(self->members, self->cfg.member_id);
        self->is_published = me && is_published(self, me); /* the first gateway proposes it */
    }
    update_native_port(self, publish);
    check_readmission(self, publish);
    if (publish->request.request_id && self->now_us >= publish->due_us) {
        end_request(self, publish, false);
        publish->is_level_logged = false;
        retry(self, publish, false);
    }
    if (publish->check && !publish->done && self->now_us >= publish->retry_us) {
        publish->check = !api_can_read(self);
        if (publish->check) {
            publish->retry_us = self->now_us + API_LEADER_RETRY_US;
        } else {
            look(self, publish);
        }
    }
}

static uint64_t deadline(const api_t *self, const void *state)
{
    const publish_t *publish = state;
    if (!can_propose(self) || publish->done) {
        return DEADLINE_NONE;
    }
    uint64_t retry_us = publish->check ? publish->retry_us : DEADLINE_NONE;
    return publish->request.request_id ? earlier(publish->due_us, retry_us) : retry_us;
}

static void on_event(api_t *self, void *state, api_event_t event)
{
    publish_t *publish = state;
    switch (event) {
    case API_EVENT_ROLE: /* a new leader may have to set the version */
    case API_EVENT_STORE:
        publish->done = !self->cfg.publishes;
        check_soon(self, publish);
        break;
    case API_EVENT_APPLIED:
        if (!publish->done || (self->cfg.publishes && api_awaits_secret(self))) {
            publish->done = false;
            check_soon(self, publish);
        }
        break;
    case API_EVENT_PEERS_LEVEL:
        if (self->cfg.publishes && may_raise_level(self)) {
            publish->done = false;
            check_soon(self, publish);
        }
        break;
    case API_EVENT_REMOVED: api_on_removed(self); break;
    default: break;
    }
}

static void on_result(api_t *self, call_t *request, api_error_t error)
{
    api_end_request(self, request);
    retry(self, request->service, error != API_NONE);
}

static bool on_applied(api_t *self, call_t *request)
{
    on_result(self, request, API_NONE);
    return true;
}

static void init(api_t *self, void *state)
{
    static const api_method_t ops = {.applied = on_applied, .failed = on_result};
    publish_t *publish = state;
    publish->request = (call_t){.ops = &ops, .service = publish};
    publish->done = !self->cfg.publishes;
}

static void destroy(api_t *self, void *state)
{
    (void)self;
    publish_t *publish = state;
    bytes_unref(&publish->request.proposal);
}

const api_service_t api_cluster_service = {.state_size = sizeof(publish_t),
                                           .init = init,
                                           .event = on_event,
                                           .before_flush = flush,
                                           .deadline = deadline,
                                           .destroy = destroy};
