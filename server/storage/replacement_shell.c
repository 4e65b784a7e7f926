#include "server/storage/replacement_shell.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "messages/remedies.h"
#include "server/process/damage_restart_shell.h"
#include "store/data_dir/data_dir_join.h"

/* Long enough for an election, and for the leader to replace another member first. */
enum { WAIT_ELECTION_TIMEOUTS = 30 };

/* With --force-new-cluster, the operator has chosen this member's data as the only copy. */
static bool may_replace(const options_t *options)
{
    return options->join.founders.count > 0 && !options->force_new_cluster;
}

char *replacement_begin(const options_t *options, const data_dir_t *dir, damage_t *mark)
{
    const char *damaged_dir = NULL;
    damage_t found = damage_restart_finding(&damaged_dir);
    if (found != DAMAGE_NONE &&
        (!may_replace(options) || strcmp(damaged_dir, options->data_dir) != 0)) {
        return xasprintf("the data in %s is damaged, but this member cannot replace itself because "
                         "its configuration has changed since it started",
                         damaged_dir);
    }
    char *error = NULL;
    if ((found != DAMAGE_NONE && data_dir_mark(dir, found, &error) != 0) ||
        data_dir_read_mark(dir, mark, &error) != 0) {
        return error;
    }
    if (may_replace(options)) {
        damage_restart_enable(options->data_dir);
    }
    return NULL;
}

char *replacement_explain_mark(const options_t *options, damage_t mark)
{
    /* Its vote could elect a leader that lacks committed entries (Raft paper, 5.4.1). */
    if (mark == DAMAGE_SHORT_LOG && !options->force_new_cluster) {
        return xasprintf("%s/member/SHORT_LOG records that this member has lost entries that it "
                         "had acknowledged: " LOST_LOG_REMEDY,
                         options->data_dir);
    }
    if (mark == DAMAGE_FILES && may_replace(options)) {
        return xasprintf("this member has found damage in %s while it was running" DAMAGE_REMEDY,
                         options->data_dir);
    }
    return NULL;
}

/* Returns why the member's own log rules out a replacement, or NULL. */
static char *check_former_self(const options_t *options, const wal_recovered_t *former,
                               slice_t encoded)
{
    Quoral__Configuration *configuration = join_configuration_decode(encoded);
    const Quoral__ConfigurationMember *own = NULL;
    size_t voters = 0;
    for (size_t i = 0; configuration && i < configuration->n_members; i++) {
        const Quoral__ConfigurationMember *member = configuration->members[i];
        own = member->id == former->identity.member_id ? member : own;
        voters += !member->learner;
    }
    /* The cluster may have grown in the part of the log that is damaged. */
    bool may_have_grown = former->damaged_sequence != 0 &&
                          (options->join.founders.count > 1 || options->join.expected > 1);
    char *obstacle = NULL;
    if (own && own->is_managed && strcmp(own->name, options->name) != 0) {
        obstacle = xasprintf("the log belongs to another member (%s); check --name, --data-dir and "
                             "--wal-dir",
                             own->name);
    } else if (own && !own->learner && voters == 1 && !may_have_grown) {
        obstacle = xstrdup("it is the only voter");
    }
    quoral__configuration__free_unpacked(configuration, NULL);
    return obstacle;
}

static char *check_first_time(const data_dir_t *dir)
{
    char *path = data_dir_find_set_aside(dir);
    char *obstacle = path ? xasprintf("its data is damaged for the second time; check the disk, "
                                      "delete %s, and start the member again",
                                      path)
                          : NULL;
    free(path);
    return obstacle;
}

/* Sets *is_replaced once the cluster has committed the replacement, even if an error follows. */
static char *try_to_replace(const node_wal_cfg_t *cfg, const wal_recovered_t *former,
                            const char *damage, bool *is_replaced)
{
    const options_t *options = cfg->options;
    uint64_t index = 0;
    const node_join_damage_t known = {
        .identity = former->identity,
        .configuration = bytes_slice(wal_recovered_configuration(former, &index)),
        .timeout_us = (uint64_t)options->election_ms * WAIT_ELECTION_TIMEOUTS * 1000};
    char *error = check_former_self(options, former, known.configuration);
    error = error ? error : check_first_time(cfg->join->dir);
    if (error || data_dir_check_movable(cfg->join->dir, &error) != 0) {
        return error;
    }
    /* An operator who followed the advice to remove the member would bar its name, and so stop the replacement. */
    const char *advice = strstr(damage, DAMAGE_REMEDY);
    char *finding =
        xasprintf("%.*s", (int)(advice ? (size_t)(advice - damage) : strlen(damage)), damage);
    log_write(
        cfg->log, LEVEL_WARN, LOG_HERE,
        "this member's data is damaged; trying to replace the member automatically",
        LOG_FIELDS(log_hex("member-id", former->identity.member_id), log_text("error", finding)));
    free(finding);
    return node_wal_join(cfg, &known, is_replaced);
}

/* The log of a member with a damaged store is intact, so it may run again. The quorum may depend on it, and the damage
 * may be in history that a compaction can remove. */
static void allow_next_start(const node_wal_cfg_t *cfg)
{
    damage_t mark = DAMAGE_NONE;
    char *error = NULL;
    if (data_dir_read_mark(cfg->join->dir, &mark, &error) != 0 ||
        (mark == DAMAGE_FILES && data_dir_clear_marks(cfg->join->dir, &error) != 0)) {
        log_write(cfg->log, LEVEL_WARN, LOG_HERE, error, NULL);
        free(error);
    }
}

char *replacement_run(const node_wal_cfg_t *cfg, const wal_recovered_t *former, char **damage_p)
{
    char *damage = *damage_p;
    *damage_p = NULL;
    if (!may_replace(cfg->options)) {
        return damage;
    }
    bool is_replaced = false;
    char *cause = try_to_replace(cfg, former, damage, &is_replaced);
    char *error = NULL;
    if (cause && is_replaced) { /* the marker stays, because the former ID can never run again */
        error = xasprintf("the cluster has replaced this member, but its successor cannot start: "
                          "%s; fix that, and start the member again",
                          cause);
    } else if (cause) {
        allow_next_start(cfg);
        error = xasprintf("this member could not be replaced automatically: %s. The damage: %s",
                          cause, damage);
    }
    free(cause);
    free(damage);
    return error;
}
