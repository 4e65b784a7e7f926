#include "server/storage/force_shell.h"

#include <stdlib.h>
#include <unistd.h>

#include "actors/support/peer/peer_join_shell.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "server/process/start_timeout_shell.h"
#include "server/storage/force_policy.h"
#include "store/data_dir/data_dir_join.h"

enum { ASK_US = 3000000, CHECK_INTERVAL_S = 1 };

/* The content of NOTE_FORCED. */
#define QUORUM_HELD "quorum-held"
#define QUORUM_LOST "quorum-lost"

#define LEFT_OVER                                                                                  \
    "the member already had this flag when its cluster last worked; remove the flag, or, if the "  \
    "quorum is lost again, stop the member, run `quoralutl clear-conflict` on its data "           \
    "directory, and start it with the flag"
#define STILL_RUNNING                                                                              \
    "its cluster is still running; remove the flag, or stop the other members first. Rehearse a "  \
    "recovery only on a machine that cannot reach them"

char *force_flag_init(force_flag_t *self, const node_join_cfg_t *cfg)
{
    *self = (force_flag_t){.cfg = *cfg, .is_given = cfg->options->force_new_cluster};
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(cfg->dir, NOTE_FORCED, &note, &error) == 0 && note) {
        self->has_note = true;
        self->is_quorum_lost = slice_equal(bytes_slice(note), slice_str(QUORUM_LOST));
        cfg->options->force_new_cluster &= self->is_quorum_lost;
    }
    bytes_unref(&note);
    return error;
}

/* Returns a question for the addresses in --join and those of the first `members` members. This member is not listening
 * yet, so only its original can answer at its own URL. */
static join_question_t question_for(const node_join_cfg_t *cfg,
                                    const Quoral__Configuration *configuration, size_t members,
                                    const char *urls[LIMIT_JOIN_URLS])
{
    const join_options_t *join = &cfg->options->join;
    const urls_t *founders = join->expected ? &join->other_hosts : &join->founders;
    size_t count = 0;
    for (size_t i = 0; members > 0 && i < founders->count && count < LIMIT_JOIN_URLS; i++) {
        urls[count++] = founders->items[i].text;
    }
    for (size_t i = 0; i < members; i++) {
        const Quoral__ConfigurationMember *member = configuration->members[i];
        for (size_t k = 0; k < member->n_peer_urls && count < LIMIT_JOIN_URLS; k++) {
            urls[count++] = member->peer_urls[k];
        }
    }
    return (join_question_t){.urls = urls,
                             .count = count,
                             .curve = cfg->curve,
                             .relay = cfg->relay,
                             .timeout_us = ASK_US};
}

/* A member that is already alone has nothing to force. */
static size_t ask_members(const node_join_cfg_t *cfg, uint64_t cluster_id, slice_t encoded,
                          uint64_t ids[LIMIT_JOIN_URLS])
{
    Quoral__Configuration *configuration = join_configuration_decode(encoded);
    size_t members = configuration && configuration->n_members > 1 ? configuration->n_members : 0;
    const char *urls[LIMIT_JOIN_URLS];
    join_question_t question = question_for(cfg, configuration, members, urls);
    question.is_hasty = true;
    join_found_t found[LIMIT_JOIN_URLS];
    peer_join_look(&question, found);
    for (size_t i = 0; i < question.count; i++) {
        ids[i] = found[i].cluster_id == cluster_id ? found[i].member_id : 0;
        free(found[i].why);
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    return question.count;
}

/* Even a single member that answers may be serving, for example because it has been recovered already. */
char *force_check_others_stopped(const node_join_cfg_t *cfg, const wal_recovered_t *log)
{
    uint64_t index = 0;
    Quoral__Configuration *known =
        join_configuration_decode(bytes_slice(wal_recovered_configuration(log, &index)));
    const char *urls[LIMIT_JOIN_URLS];
    const join_question_t question = question_for(cfg, known, known ? known->n_members : 0, urls);
    join_found_t found[LIMIT_JOIN_URLS];
    peer_join_look(&question, found);
    char *error = NULL;
    for (size_t i = 0; i < question.count; i++) {
        if (!error && found[i].member_id && found[i].cluster_id == log->identity.cluster_id) {
            error = xasprintf(
                "a member of this cluster is running at %s, so nothing was changed. If a majority "
                "still has its data, start this member as usual. Otherwise, stop all members, and "
                "recover only one",
                urls[i]);
        } else if (!error && !found[i].member_id && found[i].is_rejected) {
            error = xasprintf(
                "a member may be running at %s, so nothing was changed: %s. Run this command with "
                "the secret, certificates or keys that the cluster uses. If that address belongs "
                "to another cluster, block it until this command has finished",
                urls[i], found[i].why);
        }
        free(found[i].why);
    }
    quoral__configuration__free_unpacked(known, NULL);
    return error;
}

/* A member that is the last to be shut down sees the quorum lost too. If the flag may be left over, the others
 * therefore get time to start. */
static void gather_answers(const force_flag_t *self, uint64_t cluster_id, force_facts_t *facts,
                           uint64_t ids[LIMIT_JOIN_URLS])
{
    uint64_t wait_ms =
        self->has_note ? (uint64_t)self->cfg.options->election_ms * FORCE_WAIT_TIMEOUTS : 0;
    uint64_t end_us = clock_monotonic_us() + wait_ms * 1000;
    if (wait_ms) {
        log_write(self->cfg.log, LEVEL_WARN, LOG_HERE,
                  "--force-new-cluster may be left over, so this member first waits for the "
                  "others; if they still have their data, start them or remove the flag now",
                  LOG_FIELDS(log_u64("seconds", wait_ms / 1000)));
    }
    for (;;) {
        facts->answering_count = ask_members(&self->cfg, cluster_id, facts->configuration, ids);
        if (force_decide(facts) != FORCE_APPLY || clock_monotonic_us() >= end_us) {
            return;
        }
        start_timeout_extend();
        sleep(CHECK_INTERVAL_S);
    }
}

char *force_flag_check(force_flag_t *self, const wal_recovered_t *log)
{
    if (!self->is_given) {
        return NULL;
    }
    options_t *options = self->cfg.options;
    bool knows_urls = options->advertise_peer_is_given || options->join.founders.count > 0;
    uint64_t index = 0;
    uint64_t ids[LIMIT_JOIN_URLS] = {0};
    force_facts_t facts = {.configuration = bytes_slice(wal_recovered_configuration(log, &index)),
                           .member_id = log->identity.member_id,
                           .urls = knows_urls ? &options->advertise_peer : NULL,
                           .is_left_over = self->has_note && !self->is_quorum_lost,
                           .answering = ids};
    if (!facts.is_left_over) {
        gather_answers(self, log->identity.cluster_id, &facts, ids);
    }
    force_decision_t decision = force_decide(&facts);
    const char *reason = facts.is_left_over ? LEFT_OVER : STILL_RUNNING;
    if (decision == FORCE_REFUSE) {
        return xstrdup(
            "--force-new-cluster is refused for this copy of a member, because " STILL_RUNNING);
    }
    if (decision == FORCE_IGNORE) {
        options->force_new_cluster = false;
        log_write(self->cfg.log, LEVEL_WARN, LOG_HERE, "this member ignores --force-new-cluster",
                  LOG_FIELDS(log_text("reason", reason)));
    }
    return NULL;
}

static char *save_note(force_flag_t *self, bool is_quorum_lost)
{
    char *error = NULL;
    self->is_quorum_lost = is_quorum_lost;
    slice_t content = slice_str(is_quorum_lost ? QUORUM_LOST : QUORUM_HELD);
    return data_dir_save_note(self->cfg.dir, NOTE_FORCED, content, &error) ? error : NULL;
}

/* Only the loss of a leader counts. After a power failure, a supervisor may restart this member several times before
 * the others are back. */
static void follow_quorum(void *context)
{
    force_flag_t *self = context;
    uint64_t now_us = clock_monotonic_us();
    if (metrics_get(self->election, METRIC_HAS_LEADER)) {
        if (self->led_us == 0) {
            log_write(
                self->cfg.log, LEVEL_WARN, LOG_HERE,
                "the cluster has a leader; remove --force-new-cluster from this member's flags",
                NULL);
        }
        self->led_us = now_us;
    }
    uint64_t limit_us = (uint64_t)self->cfg.options->election_ms * 1000 * FORCE_REARM_TIMEOUTS;
    bool is_lost = self->led_us != 0 && now_us - self->led_us >= limit_us;
    if (is_lost == self->is_quorum_lost) {
        return;
    }
    char *error = save_note(self, is_lost);
    if (error || is_lost) {
        log_write(self->cfg.log, LEVEL_WARN, LOG_HERE,
                  error ? error
                        : "the quorum is lost, so --force-new-cluster takes effect at the next "
                          "start; remove the flag unless the other members are gone for good",
                  NULL);
    }
    free(error);
}

char *force_flag_record(force_flag_t *self, const metrics_t *election)
{
    char *error = NULL;
    if (!self->is_given) {
        return self->has_note && data_dir_delete_note(self->cfg.dir, NOTE_FORCED, &error) ? error
                                                                                          : NULL;
    }
    error = save_note(self, false);
    if (!error) {
        self->election = election;
        self->task = periodic_task_new("force-flag", CHECK_INTERVAL_S, follow_quorum, self);
    }
    return error;
}

void force_flag_deinit(force_flag_t *self)
{
    periodic_task_destroy(&self->task);
}
