/* force_shell: gathers the facts for server/storage/force_policy.h, and maintains NOTE_FORCED. Touches files and
 * sockets. Functions that return text return NULL, or an error that the caller frees. */
#pragma once

#include "base/threads/periodic_task_shell.h"
#include "server/joining/node_join_shell.h"

typedef struct {
    node_join_cfg_t cfg;
    bool is_given, has_note; /* at the start */
    periodic_task_t *task;   /* its thread owns the following fields */
    const metrics_t *election;
    bool is_quorum_lost; /* as in the note */
    uint64_t led_us;     /* when the member last had a leader; 0 = not since it started */
} force_flag_t;

/* These two clear options->force_new_cluster if the flag must be ignored. The second one asks the other members, and
 * may wait for them. */
char *force_flag_init(force_flag_t *self, const node_join_cfg_t *cfg)
    __attribute__((warn_unused_result));
char *force_flag_check(force_flag_t *self, const wal_recovered_t *log)
    __attribute__((warn_unused_result));
/* Call this once the flag has had its effect. */
char *force_flag_record(force_flag_t *self, const metrics_t *election)
    __attribute__((warn_unused_result));
void force_flag_deinit(force_flag_t *self);

/* For `quorald recover`: asks the other members, and fails if any of them answers or rejects the credentials. */
char *force_check_others_stopped(const node_join_cfg_t *cfg, const wal_recovered_t *log)
    __attribute__((warn_unused_result));
