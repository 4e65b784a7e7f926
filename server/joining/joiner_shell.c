#include "server/joining/joiner_shell.h"

#include <stdlib.h>

#include "actors/support/peer/contact_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "messages/version.h"
#include "net/name_cache_shell.h"
#include "net/wait_reason_shell.h"
#include "server/joining/own_address_shell.h"
#include "server/log/notify_shell.h"
#include "server/options/founders.h"

enum {
    RECONNECT_MAX_MS = 400,   /* bounds the delay until a new founder is seen */
    NEXT_ADDRESS_US = 200000, /* the shortest time between attempts at two addresses of a name */
    STALE_US = 1000000,       /* a name is resolved again if it does not answer for this long */
    /* A connection without replies is replaced after this long, because it may be half open. It is longer than a TLS
     * relay waits for a connection or a greeting. It doubles for the next connections, whose handshakes may be slow. */
    SILENT_US = 6000000,
    SILENT_DOUBLINGS_MAX = 2,
    REFUSED_US =
        1000000, /* likewise, because ZeroMQ does not retry after a CURVE key was refused */
    UNUSED_US = 10000000,  /* a connection to a URL that the joiner has stopped asking is closed */
    SLEEP_MAX_US = 250000, /* monitors and CURVE keys are checked this often */
    LOG_GAP_US = 1000000,  /* the shortest time between two log lines */
    LOG_GAP_MAX_US = 30000000,
    REPEAT_US =
        2000000, /* the first pause before an unchanged reason is logged again; it doubles */
    REPEAT_MAX_US = 600000000
};

typedef struct {
    char *url;
    contact_t contact; /* zeroed while the name in `url` has no address */
    name_answer_t addresses;
    const char *last_refusal; /* of the previous connection */
    bytes_t *unsent;          /* the latest request, if there was no connection for it */
    uint64_t opened_us, asked_us;
    uint64_t heard_us;  /* 0 = never */
    unsigned doublings; /* of SILENT_US */
} join_target_t;

struct joiner_shell {
    joiner_shell_cfg_t cfg;
    contact_env_t env;
    joiner_t *joiner;
    uint64_t sender; /* the member ID in the header of frames; receivers only log it */
    bool may_be_behind_nat;
    uint64_t started_us, hosts_due_us;
    join_target_t *targets;
    size_t count, capacity;
    zmq_pollitem_t *items;
    size_t item_capacity;
    char *failure; /* the peer listeners could not be reopened */

    char *reason; /* of the latest WAITING; NULL before the first */
    bool is_reason_logged;
    uint64_t logged_us, repeat_us, lines;
};

joiner_shell_t *joiner_shell_new(const joiner_shell_cfg_t *cfg, joiner_cfg_t joiner)
{
    const options_t *options = cfg->options;
    joiner.name = options->name;
    joiner.peer_urls = &options->advertise_peer;
    joiner.founders = &options->join.founders;
    joiner.expected = options->join.expected;
    joiner.max_level = options->max_level;
    joiner.is_founder = options->join.is_founder;
    joiner.never_votes = options->join.never_votes;
    joiner.is_open = options->join.is_open;
    joiner.seed = clock_random_seed();
    joiner.election_timeout_us = (uint64_t)options->election_ms * 1000;
    joiner_shell_t *self = xcalloc(1, sizeof *self);
    *self = (joiner_shell_t){
        .cfg = *cfg,
        .env = {.curve = cfg->curve, .relay = cfg->relay, .reconnect_max_ms = RECONNECT_MAX_MS},
        .sender = joiner.member_id ? joiner.member_id : clock_random_seed() | 1,
        .may_be_behind_nat = joiner.nat_urls && joiner.nat_urls->count > 0,
        .started_us = clock_monotonic_us(),
        .repeat_us = REPEAT_US};
    self->joiner = joiner_new(&joiner, self->started_us);
    return self;
}

static void remove_target(joiner_shell_t *self, size_t index)
{
    contact_deinit(&self->targets[index].contact);
    bytes_unref(&self->targets[index].unsent);
    name_answer_deinit(&self->targets[index].addresses);
    free(self->targets[index].url);
    self->targets[index] = self->targets[--self->count];
}

void joiner_shell_destroy(joiner_shell_t **self_p)
{
    joiner_shell_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    while (self->count > 0) {
        remove_target(self, 0);
    }
    joiner_destroy(&self->joiner);
    free(self->targets);
    free(self->items);
    free(self->failure);
    free(self->reason);
    free(self);
}

/* ---- requests ---- */

static void reconnect(const joiner_shell_t *self, join_target_t *target, const char *address,
                      uint64_t now_us)
{
    contact_t previous = target->contact;
    contact_close(&previous);
    contact_init(&target->contact, &self->env, target->url, address);
    target->last_refusal = previous.refusal;
    target->opened_us = now_us;
    contact_deinit(&previous);
}

static bool is_stale(const join_target_t *target, uint64_t now_us)
{
    return target->heard_us == 0 || now_us - target->heard_us >= STALE_US;
}

/* While the URL does not answer, resolves its name again and tries its addresses in turn. An address that answers may
 * be wrong too: until a container has started, Docker resolves its name to a namesake in another network. */
static void keep_connected(const joiner_shell_t *self, join_target_t *target, uint64_t now_us)
{
    name_answer_t *addresses = &target->addresses;
    const contact_t *contact = &target->contact;
    addresses->check_us = DEADLINE_NONE;
    bool is_answering = !is_stale(target, now_us);
    if (is_answering && !joiner_checks_names(self->joiner)) {
        return;
    }
    name_answer_deinit(addresses);
    *addresses = name_cache_url_addresses(target->url, name_cache_recent_us());
    size_t current = name_answer_find(addresses, contact->address);
    if (is_answering && (current < addresses->count || addresses->count == 0)) {
        return;
    }
    uint64_t active_us =
        target->heard_us > target->opened_us ? target->heard_us : target->opened_us;
    uint64_t patience_us = contact->refusal ? REFUSED_US : (uint64_t)SILENT_US << target->doublings;
    if (!contact->socket || (contact->has_failed && addresses->count > 1)) {
        patience_us = NEXT_ADDRESS_US;
    }
    if (addresses->count == 0) {
        contact_deinit(&target->contact); /* another machine may get the old address */
    } else if (current == addresses->count) {
        reconnect(self, target, addresses->items[0], now_us);
    } else if (now_us - active_us >= patience_us) {
        target->doublings += patience_us >= SILENT_US && target->doublings < SILENT_DOUBLINGS_MAX;
        reconnect(self, target, addresses->items[(current + 1) % addresses->count], now_us);
    }
}

static join_target_t *find_target(joiner_shell_t *self, const char *url)
{
    for (size_t i = 0; i < self->count; i++) {
        if (strcmp(self->targets[i].url, url) == 0) {
            return &self->targets[i];
        }
    }
    self->targets = xgrow(self->targets, &self->capacity, self->count + 1, sizeof *self->targets);
    self->targets[self->count] = (join_target_t){.url = xstrdup(url)};
    return &self->targets[self->count++];
}

static void send_unsent(const joiner_shell_t *self, join_target_t *target)
{
    const peer_msg_t join = {.kind = PEER_JOIN, .u.join.encoded = target->unsent};
    if (target->unsent && contact_send(&target->contact, self->sender, &join)) {
        bytes_unref(&target->unsent);
    }
}

static void send_request(joiner_shell_t *self, const joiner_action_t *action, uint64_t now_us)
{
    join_target_t *target = find_target(self, action->url);
    keep_connected(self, target, now_us);
    target->asked_us = now_us;
    bytes_unref(&target->unsent);
    target->unsent = bytes_ref(action->bytes);
    send_unsent(self, target);
}

static void receive_replies(joiner_shell_t *self, join_target_t *target, uint64_t now_us)
{
    const char *url = target->url;
    peer_header_t header;
    peer_msg_t *msg = NULL;
    bool is_own = false;
    for (int i = 0; i < LIMIT_PEER_BURST && (msg = contact_receive(&target->contact, &header));
         i++) {
        /* It counts as silent, so this process neither joins its cluster nor founds another one. */
        if (header.level < LEVEL_FLOOR) {
            target->contact.refusal = "it " TOO_OLD_REMEDY;
            peer_msg_free(&msg);
            continue;
        }
        target->heard_us = now_us;
        target->last_refusal = NULL;
        target->doublings = 0;
        is_own = header.from == self->sender;
        if (msg->kind == PEER_JOIN_REPLY) {
            joiner_on_reply(self->joiner, url, bytes_slice(msg->u.join.encoded));
        }
        peer_msg_free(&msg);
    }
    if (target->contact.was_connected) {
        joiner_on_connection(self->joiner, url);
    }
    /* Unlike NAT, a load balancer leads further connections to other members. */
    if (is_own && self->may_be_behind_nat) {
        reconnect(self, target, target->contact.address, now_us);
    }
}

/* ---- one name for several hosts ---- */

/* Sets `hosts` to one URL for each known address of the name. Returns when to ask again, as in name_answer_t. */
static uint64_t look_up_hosts(const url_t *name, urls_t *hosts)
{
    name_answer_t answer = name_cache_addresses(name->host, name_cache_recent_us());
    for (size_t i = 0; i < answer.count; i++) {
        founders_add_host(hosts, name, answer.items[i]);
    }
    uint64_t check_us = answer.check_us;
    name_answer_deinit(&answer);
    return check_us;
}

static void update_hosts(joiner_shell_t *self, uint64_t now_us)
{
    const join_options_t *join = &self->cfg.options->join;
    if (!join->expected || now_us < self->hosts_due_us) {
        return;
    }
    urls_t hosts = {0};
    uint64_t check_us = look_up_hosts(&join->founders.items[0], &hosts);
    joiner_on_hosts(self->joiner, &hosts, now_us);
    self->hosts_due_us = earlier(check_us, now_us + SLEEP_MAX_US);
    urls_deinit(&hosts);
}

/* Runs after all input, so that the joiner never has a reply without the DNS answer that led to it. */
static void update_addresses(const joiner_shell_t *self)
{
    const urls_t *founders = &self->cfg.options->join.founders;
    for (size_t i = 0; joiner_checks_names(self->joiner) && i < founders->count; i++) {
        urls_t hosts = {0};
        (void)look_up_hosts(&founders->items[i], &hosts);
        joiner_on_addresses(self->joiner, i, &hosts);
        urls_deinit(&hosts);
    }
}

/* DNS is checked at the last moment, because records may have appeared since the member started. */
static bool approve_promise(const joiner_shell_t *self)
{
    char *obstacle = own_address_check_founder(self->cfg.options);
    if (!obstacle) {
        return true;
    }
    joiner_decline_promise(self->joiner, obstacle, clock_monotonic_us());
    free(obstacle);
    return false;
}

/* ---- the peer listeners ---- */

static void answer_join(const joiner_shell_t *self, const bytes_t *route, const peer_msg_t *request)
{
    bytes_t *answer = joiner_answer(self->joiner, bytes_slice(request->u.join.encoded));
    if (answer) {
        const peer_header_t header = {.from = self->sender, .level = FEATURE_LEVEL};
        bytes_t *frame = peer_frame_encode(
            &header, &(peer_msg_t){.kind = PEER_JOIN_REPLY, .u.join.encoded = answer});
        if (frame) {
            inbound_reply(self->cfg.inbound, route, frame);
        }
        bytes_unref(&frame);
    }
    bytes_unref(&answer);
}

/* Members send much else to the former owner of this address. None of it may be answered, or the former member would
 * seem to be alive. */
static void on_frame(const joiner_shell_t *self, const bytes_t *route, const bytes_t *bytes)
{
    peer_frame_t frame;
    peer_msg_t *msg = NULL;
    if (peer_frame_open(bytes_slice(bytes), PEER_FRAME_ANY_LEVEL, &frame) != 0 ||
        (frame.kind != PEER_JOIN && frame.kind != PEER_PING) ||
        peer_frame_decode(&frame, &msg) != 0) {
        return;
    }
    if (frame.kind == PEER_JOIN) {
        answer_join(self, route, msg);
    } else {
        joiner_on_ping(self->joiner, frame.header.cluster_id, bytes_slice(msg->u.ping.urls),
                       bytes_slice(msg->u.ping.claim));
    }
    peer_msg_free(&msg);
}

static void serve_listeners(joiner_shell_t *self)
{
    size_t bytes = 0;
    for (int i = 0; i < LIMIT_PEER_BURST && bytes < LIMIT_PEER_BURST_BYTES; i++) {
        if (self->cfg.curve && curve_take_change(self->cfg.curve) == CURVE_REVOKED) {
            self->failure = inbound_reopen(self->cfg.inbound);
            while (self->count > 0) {
                remove_target(self, 0);
            }
        }
        bytes_t *route = NULL;
        bytes_t *frame = NULL;
        if (self->failure || !inbound_receive(self->cfg.inbound, &route, &frame, &bytes)) {
            return;
        }
        if (frame) {
            on_frame(self, route, frame);
        }
        bytes_unref(&route);
        bytes_unref(&frame);
    }
}

/* ---- the log ---- */

void joiner_shell_log_wait(log_t *log, const char *reason, const char *unreachable)
{
    const log_field_t *fields = LOG_FIELDS(
        log_text("reason", reason),
        log_if(unreachable != NULL, log_text("unreachable", unreachable ? unreachable : "")));
    log_write(log, LEVEL_WARN, LOG_HERE, WAITING_TO_JOIN, fields);
    buf_t words = {0};
    log_words(&words, WAITING_TO_JOIN, fields);
    notify_status(getenv("NOTIFY_SOCKET"), buf_slice(&words));
    buf_deinit(&words);
    wait_reason_set(reason);
}

/* Returns why the target does not answer, which the caller frees, or NULL if only contact_explain can tell. */
static char *known_reason(const join_target_t *target)
{
    if (!target->contact.address) {
        return name_answer_explain(&target->addresses, target->url);
    }
    const char *refusal = target->contact.refusal ? target->contact.refusal : target->last_refusal;
    return refusal ? xstrdup(refusal) : NULL;
}

/* Returns why some URLs do not answer, or NULL if all do. The caller frees it. */
static char *explain_silence(const joiner_shell_t *self, uint64_t now_us)
{
    const contact_t *unknown[LIMIT_JOIN_URLS] = {0};
    char *why[LIMIT_JOIN_URLS];
    size_t count = 0;
    buf_t text = {0};
    for (size_t i = 0; i < self->count && count < LIMIT_JOIN_URLS; i++) {
        const join_target_t *target = &self->targets[i];
        if (target->heard_us != 0 && target->heard_us + REPEAT_US >= now_us) {
            continue;
        }
        char *known = known_reason(target);
        if (known) {
            buf_printf(&text, "%s%s: %s", text.len ? "; " : "", target->url, known);
            free(known);
        } else {
            unknown[count++] = &target->contact;
        }
    }
    contact_explain(unknown, count, why);
    for (size_t i = 0; i < count; i++) {
        buf_printf(&text, "%s%s: %s", text.len ? "; " : "", unknown[i]->url, why[i]);
        free(why[i]);
    }
    return text.len ? buf_take_text(&text) : NULL;
}

/* Logs a new reason soon, and an unchanged one at growing intervals. The gap between lines grows with their number, in
 * case the reason keeps changing. */
static void log_progress(joiner_shell_t *self, uint64_t now_us)
{
    enum { LINES_PER_STEP = 4 };
    uint64_t gap_us = earlier(LOG_GAP_US * (1 + self->lines / LINES_PER_STEP), LOG_GAP_MAX_US);
    bool is_repeat = self->is_reason_logged;
    uint64_t due_us =
        self->logged_us + (is_repeat && self->repeat_us > gap_us ? self->repeat_us : gap_us);
    if (!self->cfg.inbound && self->lines == 0) {
        due_us = self->started_us + REPEAT_US; /* registering usually succeeds sooner */
    }
    if (!self->reason || now_us < due_us) {
        return;
    }
    if (self->cfg.inbound) {
        /* Explaining blocks, so it is left out at first, when other members are probably just starting too. */
        char *unreachable =
            now_us - self->started_us >= REPEAT_US ? explain_silence(self, now_us) : NULL;
        joiner_shell_log_wait(self->cfg.log, self->reason, unreachable);
        free(unreachable);
    } else {
        log_write(self->cfg.log, LEVEL_INFO, LOG_HERE, "waiting to register with the cluster",
                  LOG_FIELDS(log_text("reason", self->reason)));
    }
    self->repeat_us = is_repeat ? earlier(2 * self->repeat_us, REPEAT_MAX_US) : REPEAT_US;
    self->is_reason_logged = true;
    self->logged_us = clock_monotonic_us();
    self->lines++;
}

/* ---- the loop ---- */

/* Returns false if the shell has to stop. */
static bool sleep_until_input(joiner_shell_t *self)
{
    self->items = xgrow(self->items, &self->item_capacity, self->count + 2, sizeof *self->items);
    int count = 0;
    self->items[count++] = (zmq_pollitem_t){.fd = self->cfg.stop_fd, .events = ZMQ_POLLIN};
    uint64_t due_us = earlier(joiner_deadline(self->joiner), clock_monotonic_us() + SLEEP_MAX_US);
    if (self->cfg.inbound) {
        self->items[count++] = (zmq_pollitem_t){.socket = zsock_resolve(self->cfg.inbound->router),
                                                .events = ZMQ_POLLIN};
    }
    for (size_t i = 0; i < self->count; i++) {
        const join_target_t *target = &self->targets[i];
        due_us = earlier(due_us, target->addresses.check_us);
        if (target->contact.socket) {
            self->items[count++] =
                (zmq_pollitem_t){.socket = zsock_resolve(target->contact.socket),
                                 .events = target->unsent ? ZMQ_POLLIN | ZMQ_POLLOUT : ZMQ_POLLIN};
        }
    }
    (void)zmq_poll(self->items, count, clock_poll_ms(due_us));
    return self->items[0].revents == 0;
}

static void take_input(joiner_shell_t *self)
{
    uint64_t now_us = clock_monotonic_us();
    if (self->cfg.inbound) {
        serve_listeners(self);
    }
    for (size_t i = self->count; i-- > 0;) {
        receive_replies(self, &self->targets[i], now_us);
        keep_connected(self, &self->targets[i], now_us);
        send_unsent(self, &self->targets[i]);
        if (now_us - self->targets[i].asked_us >= UNUSED_US) {
            remove_target(self, i);
        }
    }
    update_addresses(self);
}

bool joiner_shell_next(joiner_shell_t *self, joiner_action_t *action)
{
    while (!self->failure) {
        uint64_t now_us = clock_monotonic_us();
        update_hosts(self, now_us);
        if (!joiner_next(self->joiner, now_us, action)) {
            log_progress(self, now_us);
            if (!sleep_until_input(self)) {
                return false;
            }
            take_input(self);
        } else if (action->kind == JOINER_SEND) {
            send_request(self, action, now_us);
        } else if (action->kind == JOINER_WAITING) {
            free(self->reason);
            self->reason = xstrdup(action->text);
            self->is_reason_logged = false;
        } else if (action->kind != JOINER_SAVE_PROMISE || approve_promise(self)) {
            return true;
        }
    }
    *action = (joiner_action_t){.kind = JOINER_FAIL, .text = self->failure};
    return true;
}
