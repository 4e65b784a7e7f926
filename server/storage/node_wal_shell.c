#include "server/storage/node_wal_shell.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "actors/runtime/wiring.h"
#include "actors/support/peer/peer_join_shell.h"
#include "actors/support/peer/roster.h"
#include "actors/wal_writer/wal_disk.h"
#include "actors/wal_writer/wal_writer.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/remedies.h"
#include "net/resolver_shell.h"
#include "server/joining/join.h"
#include "server/joining/srv_discovery.h"
#include "server/joining/srv_discovery_shell.h"
#include "server/storage/data_mount_shell.h"
#include "server/storage/restore_shell.h"
#include "store/data_dir/data_dir_join.h"
#include "store/io/dir.h"
#include "store/io/disk_space.h"
#include "store/wal/wal_dir.h"
#include "store/wal/wal_spare.h"

enum { BOOTSTRAPPED_US = 1000000, JOIN_US = 5000000 };

/* ---- bootstrapping a new cluster ---- */

static void warn_unresolved(void *context, const char *host, const char *reason)
{
    log_write(context, LEVEL_WARN, LOG_HERE, "failed to resolve URL Host",
              LOG_FIELDS(log_text("host", host), log_text("retry-interval", "1s"),
                         log_text("error", reason)));
}

/* An initial member starts with the configuration as its first entry. A joining member starts with an empty log and
 * term 0, and receives everything from the leader; the configuration only tells it where to connect. */
static char *create(const node_wal_cfg_t *cfg, bool is_founding, wal_identity_t identity,
                    bytes_t *configuration)
{
    wal_initial_t initial =
        is_founding ? wal_initial_cluster(identity, configuration)
                    : (wal_initial_t){.identity = identity, .configuration = configuration};
    char *error = cfg->before_new(cfg->context, is_founding);
    if (!error && wal_create(io_posix(), cfg->dir, &initial, &error) == 0) {
        log_write(cfg->log, LEVEL_INFO, LOG_HERE,
                  is_founding ? "initialized a new member"
                              : "initialized a member to join an existing cluster",
                  LOG_FIELDS(log_hex("member-id", identity.member_id),
                             log_hex("cluster-id", identity.cluster_id)));
    }
    entries_deinit(&initial.entries);
    return error;
}

static char *already_bootstrapped(uint64_t member_id)
{
    return xasprintf(
        "member %" PRIx64
        " has already been bootstrapped; start it with the data directory that it had, or, if that "
        "is lost, remove the member, add it again and start it with "
        "--initial-cluster-state=existing",
        member_id);
}

/* For a cluster that is already running: returns NULL if this process may still start as one of its initial members, or
 * else an error that the caller frees. */
static char *check_initial_member(const node_wal_cfg_t *cfg, const bootstrap_t *bootstrap,
                                  const join_answer_t *answer)
{
    enum { FIRST_INDEX = 1 }; /* the index of the initial configuration */
    uint64_t own_id = bootstrap->own->id;
    uint64_t added_id = join_find(bootstrap, NULL, bytes_slice(answer->configuration));
    bool is_added = answer->is_committed && answer->index > FIRST_INDEX && added_id != 0 &&
                    added_id != own_id && !join_answer_has_published(answer, added_id);
    roster_t roster = {0};
    bool is_removed = answer->is_committed && answer->cluster_id == bootstrap->cluster_id &&
                      roster_decode(&roster, bytes_slice(answer->configuration)) == 0 &&
                      roster_has_removed(&roster, own_id);
    roster_deinit(&roster);
    if (join_answer_has_published(answer, own_id)) {
        return already_bootstrapped(own_id);
    }
    if (is_removed) {
        return node_join_removed(cfg->join, is_added ? REMOVED_AND_ADDED_REMEDY : REMOVED_REMEDY);
    }
    return is_added ? xasprintf("this member was added to a running cluster as member %" PRIx64
                                ": " REJOIN_START,
                                added_id)
                    : NULL;
}

/* Asks the other members whether this one has run before. A member that has lost its data could vote twice in a term,
 * which violates Election Safety (Raft paper, 5.2). The check succeeds if no other member responds. */
static char *check_not_bootstrapped(const node_wal_cfg_t *cfg, const bootstrap_t *bootstrap)
{
    size_t count = 0;
    const char **urls = bootstrap_other_urls(bootstrap, &count);
    const join_question_t question = {.urls = urls,
                                      .count = count,
                                      .curve = cfg->curve,
                                      .relay = cfg->relay,
                                      .timeout_us = BOOTSTRAPPED_US,
                                      .is_hasty = true};
    join_answer_t answer = {0};
    char *error = count ? peer_join_ask(&question, &answer) : NULL;
    free(error); /* the other members may not have started yet */
    error = answer.cluster_id ? check_initial_member(cfg, bootstrap, &answer) : NULL;
    if (!error && answer.cluster_id && answer.cluster_id != bootstrap->cluster_id) {
        log_write(cfg->log, LEVEL_WARN, LOG_HERE,
                  "the running members in --initial-cluster belong to a different cluster",
                  LOG_FIELDS(log_hex("cluster-id", bootstrap->cluster_id),
                             log_hex("remote-cluster-id", answer.cluster_id),
                             log_text("remedy", OTHER_CLUSTER_REMEDY)));
    }
    join_answer_deinit(&answer);
    free(urls);
    return error;
}

static char *bootstrap_cluster(const node_wal_cfg_t *cfg, const bootstrap_t *bootstrap)
{
    char *error = check_not_bootstrapped(cfg, bootstrap);
    if (error) {
        return error;
    }
    bytes_t *configuration = bootstrap_configuration(bootstrap);
    wal_identity_t identity = {.cluster_id = bootstrap->cluster_id,
                               .member_id = bootstrap->own->id};
    error = create(cfg, true, identity, configuration);
    bytes_unref(&configuration);
    return error;
}

/* ---- joining ---- */

typedef struct {
    const bootstrap_t *bootstrap;
    const host_lookup_t *names;
} join_context_t;

static bool has_added_us(const void *context, const join_answer_t *answer)
{
    const join_context_t *joiner = context;
    return answer->is_committed &&
           join_find(joiner->bootstrap, joiner->names, bytes_slice(answer->configuration));
}

static char *query_cluster(const node_wal_cfg_t *cfg, const join_context_t *joiner,
                           join_answer_t *answer)
{
    const bootstrap_t *bootstrap = joiner->bootstrap;
    size_t count = 0;
    const char **urls = bootstrap_other_urls(bootstrap, &count);
    const join_question_t question = {.urls = urls,
                                      .count = count,
                                      .curve = cfg->curve,
                                      .relay = cfg->relay,
                                      .timeout_us = JOIN_US,
                                      .is_enough = has_added_us,
                                      .context = joiner};
    char *error = peer_join_ask(&question, answer);
    free(urls);
    if (error) {
        char *text = xasprintf("cannot fetch cluster info from peer urls: %s%s", error,
                               count ? "" : ": --initial-cluster lists only this member");
        free(error);
        return text;
    }
    return NULL;
}

static char *create_joining(const node_wal_cfg_t *cfg, const join_answer_t *answer,
                            uint64_t member_id)
{
    if (answer->is_too_old) {
        return xasprintf("member %llx " TOO_OLD_REMEDY, (unsigned long long)answer->member_id);
    }
    if (cfg->options->max_level && answer->level > cfg->options->max_level) {
        return xasprintf(ABOVE_MAX_LEVEL, (unsigned long long)answer->level);
    }
    bytes_t *configuration = join_configuration(bytes_slice(answer->configuration), member_id);
    const wal_identity_t identity = {.cluster_id = answer->cluster_id, .member_id = member_id};
    char *error = create(cfg, false, identity, configuration);
    bytes_unref(&configuration);
    return error;
}

static char *join_cluster(const node_wal_cfg_t *cfg, const bootstrap_t *bootstrap,
                          resolver_t *resolver)
{
    const join_context_t joiner = {.bootstrap = bootstrap, .names = resolver_names(resolver)};
    join_answer_t answer = {0};
    uint64_t member_id = 0;
    char *error = NULL;
    do {
        join_answer_deinit(&answer);
        error = query_cluster(cfg, &joiner, &answer);
        if (!error) {
            error =
                join_match(bootstrap, joiner.names, bytes_slice(answer.configuration), &member_id);
        }
    } while (resolver_retry(resolver, &error));
    if (!error && join_answer_has_published(&answer, member_id)) {
        error = already_bootstrapped(member_id);
    }
    if (!error) {
        error = create_joining(cfg, &answer, member_id);
    }
    join_answer_deinit(&answer);
    return error;
}

static char *read_initial_cluster(const options_t *options, const host_lookup_t *names,
                                  bootstrap_t *bootstrap)
{
    if (!*options->discovery_srv || options->refuses_new) {
        return options_bootstrap(options, names, bootstrap);
    }
    urls_t found = {0};
    char *error = srv_discovery_look_up(options, &found);
    error = error ? error : srv_discovery_bootstrap(options, &found, names, bootstrap);
    urls_deinit(&found);
    return error;
}

/* A member that is admitted and then cannot create its WAL is replaced again at every start. Each replacement leaves a
 * removed ID in the configuration, whose size is limited. */
static char *check_space(const char *dir)
{
    uint64_t free_bytes = disk_space_of(dir).free_bytes;
    return free_bytes >= LIMIT_WAL_SEGMENT_BYTES
               ? NULL
               : xasprintf("not enough disk space for a new write-ahead log in %s: it needs %u "
                           "bytes, but only %" PRIu64 " are free",
                           dir, LIMIT_WAL_SEGMENT_BYTES, free_bytes);
}

char *node_wal_join(const node_wal_cfg_t *cfg, const node_join_damage_t *damage, bool *is_admitted)
{
    node_join_result_t result = {0};
    char *error = check_space(cfg->dir);
    bool is_ephemeral = data_mount_is_ephemeral(cfg->options->data_dir) ||
                        data_mount_is_ephemeral(cfg->options->wal_dir);
    error = error ? error : node_join(cfg->join, damage, is_ephemeral, &result);
    *is_admitted = !error;
    error = error ? error : create(cfg, result.is_founding, result.identity, result.configuration);
    bytes_unref(&result.configuration);
    return error;
}

char *node_wal_create(const node_wal_cfg_t *cfg)
{
    if (cfg->options->join.founders.count > 0) {
        bool is_admitted = false;
        return cfg->options->refuses_new ? options_explain_refusal(cfg->options)
                                         : node_wal_join(cfg, NULL, &is_admitted);
    }
    resolver_t *resolver = resolver_new(warn_unresolved, cfg->log);
    bootstrap_t bootstrap = {0};
    char *error = NULL;
    do {
        bootstrap_deinit(&bootstrap);
        error = read_initial_cluster(cfg->options, resolver_names(resolver), &bootstrap);
    } while (resolver_retry(resolver, &error));
    if (!error) {
        error = cfg->options->join_existing ? join_cluster(cfg, &bootstrap, resolver)
                                            : bootstrap_cluster(cfg, &bootstrap);
    }
    bootstrap_deinit(&bootstrap);
    resolver_destroy(&resolver);
    return error;
}

/* ---- an existing WAL ---- */

int node_wal_read(const node_wal_cfg_t *cfg, wal_recovered_t *recovered, char **error)
{
    const wal_read_cfg_t limits = {.memory_bytes_max = LIMIT_WAL_START_BYTES};
    wal_recovered_deinit(recovered);
    return wal_read(io_posix(), cfg->dir, &limits, recovered, error);
}

static char *repair(const char *dir, wal_recovered_t *recovered)
{
    char *error = NULL;
    return wal_repair(io_posix(), dir, recovered, &error) ? error : NULL;
}

static char *check_not_removed(const node_wal_cfg_t *cfg, const wal_recovered_t *log)
{
    roster_t roster = {0};
    int rc = roster_decode(&roster, bytes_slice(wal_recovered_committed_configuration(log)));
    bool is_removed = rc == 0 && roster_has_removed(&roster, log->identity.member_id);
    const char *remedy = roster.is_managed ? REMOVED_MANAGED_REMEDY : REMOVED_REMEDY;
    roster_deinit(&roster);
    return is_removed ? node_join_removed(cfg->join, remedy) : NULL;
}

/* Logs that the bootstrap flags are ignored because the member has data. It is a warning if they describe another
 * cluster. */
static void log_already_initialized(const node_wal_cfg_t *cfg, const wal_recovered_t *recovered)
{
    uint64_t index = 0;
    slice_t configuration = bytes_slice(wal_recovered_configuration(recovered, &index));
    bootstrap_t named;
    free(options_bootstrap(cfg->options, NULL, &named)); /* errors in ignored flags do not matter */
    bool is_other_cluster =
        cfg->options->has_initial_cluster && join_names_others(&named, configuration);
    char *members = join_members(configuration);
    log_write(cfg->log, is_other_cluster ? LEVEL_WARN : LEVEL_INFO, LOG_HERE,
              is_other_cluster ? "already initialized as member before: --initial-cluster lists "
                                 "different peer URLs and is ignored"
                               : "already initialized as member before",
              LOG_FIELDS(log_hex("member-id", recovered->identity.member_id),
                         log_hex("cluster-id", recovered->identity.cluster_id),
                         log_text("members", members)));
    free(members);
    bootstrap_deinit(&named);
}

/* ---- --force-new-cluster ---- */

/* Executes the WAL writer's disk requests synchronously until there are no more. */
static char *run_writer(const core_ops_t *ops, void *writer, outbox_t *out, wal_disk_t *disk)
{
    char *error = NULL;
    step_in_t in = {.msg = NULL};
    ops->step(writer, &in, out);
    actor_id_t to = ACTOR_NONE;
    for (msg_t *msg; !error && (msg = outbox_take(out, &to)) != NULL;) {
        msg_t *done = NULL;
        if (to == PORT_DISK && wal_disk_port(disk, msg, &done, &error) == 0) {
            in.msg = done;
            ops->step(writer, &in, out);
            in.msg = NULL;
            ops->step(writer, &in, out);
        }
        msg_free(&done);
        msg_free(&msg);
    }
    return error;
}

/* Sends the messages to the writer, and waits until they are durable. Frees the writer and the messages. */
static char *write_messages(const wal_recovered_t *log, const char *dir, void *writer, msg_t **msgs,
                            size_t count)
{
    outbox_t *out = wiring_outbox(ACTOR_WAL_WRITER);
    for (size_t i = 0; i < count; i++) {
        wal_writer_ops.step(writer, &(step_in_t){.msg = msgs[i]}, out);
        msg_free(&msgs[i]);
    }
    char *error = NULL;
    wal_disk_t *disk = NULL;
    if (wal_disk_new(io_posix(), dir, log, LIMIT_WAL_SEGMENT_BYTES, NULL, &disk, &error) == 0) {
        error = run_writer(&wal_writer_ops, writer, out, disk);
    }
    wal_writer_ops.destroy(&writer);
    outbox_destroy(&out);
    wal_disk_destroy(&disk);
    return error;
}

/* Starts a new term with a vote for this member, and appends the entries in that term. The new term distinguishes them
 * from any entry that the previous leader wrote. Each gets its own message, because the writer never splits one into
 * batches. */
static char *append_entries(const wal_recovered_t *log, const char *dir, const entries_t *entries)
{
    msg_t **msgs = xcalloc(1 + entries->count, sizeof(msg_t *));
    msgs[0] = msg_new(MSG_HARDSTATE);
    msgs[0]->u.hardstate =
        (msg_hardstate_t){.seq = 1, .term = log->term + 1, .vote = log->identity.member_id};
    for (size_t i = 0; i < entries->count; i++) {
        entry_t entry = entries->items[i];
        entry.index = wal_recovered_last_index(log) + 1 + i;
        entry.term = log->term + 1;
        msg_t *append = msgs[1 + i] = msg_new(MSG_APPEND_LOG);
        append->u.append_log.lsn = log->lsn + 1 + i;
        append->u.append_log.first = entry.index;
        append->u.append_log.commit = log->commit;
        entries_append(&append->u.append_log.entries, &entry);
    }
    char *error = write_messages(log, dir, wal_writer_new(log, LIMIT_WAL_SEGMENT_BYTES), msgs,
                                 1 + entries->count);
    free(msgs);
    return error;
}

static char *append_in_new_term(const wal_recovered_t *log, const char *dir, bytes_t *configuration)
{
    entry_t entry = {.type = ENTRY_CONFIGURATION, .payload = configuration};
    return append_entries(log, dir, &(entries_t){.items = &entry, .count = 1});
}

char *node_wal_append(const node_wal_cfg_t *cfg, wal_recovered_t *recovered,
                      const entries_t *entries)
{
    char *error = append_entries(recovered, cfg->dir, entries);
    return error || node_wal_read(cfg, recovered, &error) != 0 ? error : NULL;
}

/* The header of a new segment holds all that the log needs of the older ones. */
static char *begin_segment(const wal_recovered_t *log, const char *dir)
{
    wal_recovered_t full = *log;
    full.segment_bytes = full.position;
    msg_t *msgs[] = {msg_new(MSG_FLUSHED), msg_new(MSG_HARDSTATE)};
    msgs[0]->u.applied.index = wal_recovered_last_index(log);
    msgs[1]->u.hardstate = (msg_hardstate_t){.seq = 1, .term = log->term, .vote = log->vote};
    return write_messages(log, dir, wal_writer_new(&full, LIMIT_WAL_SEGMENT_BYTES), msgs, 2);
}

/* The writer deletes at most two segments at a time. The others go oldest first too, so that a crash leaves no gap. */
char *node_wal_discard(const node_wal_cfg_t *cfg, wal_recovered_t *recovered)
{
    char *error = begin_segment(recovered, cfg->dir);
    if (error || node_wal_read(cfg, recovered, &error) != 0) {
        return error;
    }
    int rc = 0;
    for (size_t i = 0; rc == 0 && i + 1 < recovered->segment_count; i++) {
        char *path = wal_segment_path(cfg->dir, recovered->segments[i].sequence);
        rc = dir_delete_file(io_posix(), cfg->dir, strrchr(path, '/') + 1, &error);
        free(path);
    }
    return error;
}

static char *force_new_cluster(const node_wal_cfg_t *cfg, wal_recovered_t *recovered)
{
    uint64_t index = 0;
    const bytes_t *newest = wal_recovered_configuration(recovered, &index);
    bytes_t *alone = alone_configuration(bytes_slice(newest), recovered->identity.member_id,
                                         &cfg->options->advertise_peer, clock_random_seed() | 1);
    if (!alone) {
        return NULL;
    }
    char *error = append_in_new_term(recovered, cfg->dir, alone);
    bytes_unref(&alone);
    if (error || node_wal_read(cfg, recovered, &error) != 0) {
        return error;
    }
    error = repair(cfg->dir, recovered);
    if (!error) {
        log_write(cfg->log, LEVEL_WARN, LOG_HERE, "forced a new cluster with only this member",
                  LOG_FIELDS(log_hex("member-id", recovered->identity.member_id),
                             log_u64("index", wal_recovered_last_index(recovered))));
    }
    return error;
}

char *node_wal_check_member(const node_wal_cfg_t *cfg, const wal_recovered_t *recovered)
{
    char *error = check_not_removed(cfg, recovered);
    if (!error) {
        log_already_initialized(cfg, recovered);
    }
    return error;
}

char *node_wal_make_writable(const node_wal_cfg_t *cfg, wal_recovered_t *recovered, bool is_new)
{
    char *error = repair(cfg->dir, recovered);
    if (!error && data_dir_delete_note(cfg->join->dir, NOTE_EARLIER_CLUSTER, &error) != 0) {
        return error;
    }
    /* With the promise, a member that lost only its WAL could start over under the same ID, and vote twice in a term
     * (Raft paper, 5.2). */
    if (!error && data_dir_delete_note(cfg->join->dir, NOTE_PROMISE, &error) != 0) {
        return error;
    }
    if (!error && cfg->options->force_new_cluster && !is_new) {
        error = force_new_cluster(cfg, recovered);
    }
    return error;
}

/* ---- the first start after `quorald restore` ---- */

static char *confirm_restore(const node_wal_cfg_t *cfg, wal_recovered_t *recovered, bool has_auth)
{
    node_join_result_t result;
    char *error = node_join_restored(cfg->join, recovered, has_auth, &result);
    error = error ? error : repair(cfg->dir, recovered);
    error = error ? error : append_in_new_term(recovered, cfg->dir, result.configuration);
    bytes_unref(&result.configuration);
    if (error || node_wal_read(cfg, recovered, &error) != 0) {
        return error;
    }
    log_write(cfg->log, LEVEL_INFO, LOG_HERE, "the founders have confirmed the restore",
              LOG_FIELDS(log_hex("cluster-id", recovered->identity.cluster_id)));
    return NULL;
}

char *node_wal_resume(const node_wal_cfg_t *cfg, wal_recovered_t *recovered)
{
    const data_dir_t *dir = cfg->join->dir;
    bool uses_join = cfg->options->join.founders.count > 0;
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(dir, NOTE_UNCONFIRMED, &note, &error) != 0) {
        return error;
    }
    if (!note) {
        return uses_join ? node_join_resume(cfg->join, recovered) : NULL;
    }
    error = uses_join ? confirm_restore(cfg, recovered, bytes_len(note) > 0)
                      : restore_shell_check_alone(cfg->options);
    bytes_unref(&note);
    return error || data_dir_delete_note(dir, NOTE_UNCONFIRMED, &error) != 0 ? error : NULL;
}
