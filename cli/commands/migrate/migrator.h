/* migrator: the state of one run of `quoralctl migrate`, shared by the files of this folder. Single-threaded.
 *
 * Quoral holds all durable state, and every step is idempotent, so the command can be killed at any point and run
 * again. A function that returns false or NULL has set `error`, which says why it failed and what to do. */
#pragma once

#include "cli/cli.h"
#include "cli/commands/migrate/copy_batch.h"
#include "native.pb-c.h"
#include "store/etcd/file_status.h"

enum { AUTH_DIGEST_BYTES = 32, PROGRESS_MS = 5000 };

/* The number of an attempt to switch is also the member ID in its alarm on etcd, which accepts any ID. The low bits
 * count from 1. The others are random, because two destinations may have the same cluster ID. */
#define ATTEMPT_MASK UINT64_C(0xffff)

#define MIGRATOR_FENCED                                                                            \
    "etcd may be refusing writes. To reopen it, run this command again. If Quoral is lost, "       \
    "stop its members for good, and run `etcdctl alarm disarm`."

/* Members that were reset would wait for a cluster instead of founding one. */
#define MIGRATOR_START_OVER                                                                        \
    "stop ALL Quoral members, and only then start each with a new, empty --data-dir or "           \
    "volume. A member that keeps running would give the old data back to the others. "             \
    "If you had enabled authentication on Quoral, enable it again."

/* etcd's members, and the connections that are held to them. */
typedef struct source source_t;

/* One of the two clusters. */
typedef struct {
    const char *name;
    grpc_client_t *client;
    uint64_t cluster_id, member_id; /* of the last response; 0 before the first */
    ProtobufCMessage *response;     /* of the last migrator_ask */
    grpc_status_t status;           /* of the last call */
} side_t;

typedef struct {
    cli_t *cli;
    side_t etcd, quoral;
    grpc_tls_t etcd_tls;
    Quoral__MigrateResponse *state; /* the latest that Quoral has reported */
    int64_t etcd_revision;          /* as of the last migrator_sync */
    bool is_impatient;              /* failed calls are not retried */
    int64_t pause_end_ms;           /* 0 unless this run is pausing writes */
    int64_t progress_at_ms;
    copy_batch_t batch;
    struct {
        grpc_stream_t *stream;
        buf_t responses;    /* received, but not copied yet */
        copy_change_t last; /* the last event that was copied */
        bool has_ended, needs_snapshot;
        int failures; /* consecutive */
    } watch;
    struct {
        uint8_t digest[AUTH_DIGEST_BYTES];
        bool is_enabled;
        bool hides_passwords; /* the digest does not cover them */
    } auth;                   /* etcd's, as of the last migrator_read_auth */
    bool quoral_has_auth;     /* as of the last migrator_check_protection */
    int64_t *leases;          /* sorted; this run has copied their TTLs */
    size_t lease_count;
    bool has_warnings; /* migrator_preflight has found a reason to ask before the switch */
    source_t *source;  /* NULL until just before the switch */
    char *error;
    const char *etcd_condition; /* follows the error, and says whether etcd accepts writes */
} migrator_t;

/* ---- migrator.c ---- */

/* Sets the error, and returns false. The arguments may include the previous error. */
bool migrator_fail(migrator_t *self, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The same for side->status. */
bool migrator_fail_call(migrator_t *self, const side_t *side);
/* Prints a line of progress to stderr. */
void migrator_say(migrator_t *self, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns true once every PROGRESS_MS, but never while writes are paused. */
bool migrator_is_progress_due(migrator_t *self);
/* During the pause, calls fail after --command-timeout or a signal, so that the switch is canceled. */
void migrator_set_paused(migrator_t *self, bool is_paused);
bool migrator_check_pause(migrator_t *self);

/* Returns the part of an endpoint after http:// or https://, or else all of it. */
const char *migrator_without_scheme(const char *endpoint);

bool migrator_log_in(migrator_t *self, side_t *side);
/* Makes an idempotent call, with retries, failover and token renewal. The response is valid until the next one from
 * that side. With `is_current`, it comes from a member that has applied everything that was committed before. */
void *migrator_ask(migrator_t *self, side_t *side, bool is_current, const char *path,
                   const ProtobufCMessage *request, const ProtobufCMessageDescriptor *type);
#define ASK(self, side, method, request, type)                                                     \
    migrator_ask(self, &(self)->side, false, "/etcdserverpb." method, &(request).base,             \
                 &etcdserverpb__##type##_response__descriptor)
/* Makes a linearizable read, which updates `etcd_revision` or `state`. The next call goes to the same member. */
bool migrator_sync(migrator_t *self, side_t *side);
/* Calls Native/Migrate, and updates `state`. */
bool migrator_step(migrator_t *self, Quoral__MigrationStep step, Quoral__MigrateRequest *request);

native_position_t migrator_position(const migrator_t *self);
/* These add to the batch, and send it first if it is full. */
bool migrator_add_change(migrator_t *self, const copy_change_t *change);
bool migrator_add_lease(migrator_t *self, int64_t id, int64_t ttl_s);
/* Sends the batch. Unless they are 0, the copy is then complete up to `revision`, and compacted at `compacted`. */
bool migrator_flush(migrator_t *self, int64_t revision, int64_t compacted);

/* ---- migrate_snapshot.c ---- */

/* Brings the copy, with its users and roles, up to a new snapshot. Also hashes that, unless `hash` is NULL. */
bool migrator_copy_snapshot(migrator_t *self, file_hash_t *hash);

/* ---- migrate_follow.c ---- */

/* Copies changes until the copy is complete up to `revision`. With INT64_MAX, it returns only when it fails, which
 * includes that another run has switched. */
bool migrator_follow(migrator_t *self, int64_t revision);
/* The same up to etcd's current revision, for a copy that may be far behind. */
bool migrator_catch_up(migrator_t *self);
bool migrator_copy_compaction(migrator_t *self);
/* Copies etcd's current leases, and removes those that have ended. */
bool migrator_copy_leases(migrator_t *self);

/* ---- migrate_checks.c ---- */

bool migrator_read_auth(migrator_t *self);
/* Whether the copy has the users and roles that migrator_read_auth found. */
bool migrator_has_auth(const migrator_t *self);
/* Copies a new snapshot, and then compares the whole copy with it. */
bool migrator_compare_hashes(migrator_t *self);

/* ---- migrate_preflight.c ---- */

/* Fails if clients that etcd refuses could read the copy. Call migrator_read_auth first. */
bool migrator_check_protection(migrator_t *self);
/* Warns about everything that the switch would break. Call migrator_check_protection first. */
bool migrator_preflight(migrator_t *self);
/* Asks whether to switch despite those warnings, if the command runs at a terminal. */
bool migrator_confirm(migrator_t *self);

/* ---- migrate_switch.c ---- */

/* Cancels an unfinished switch, and removes the alarms of canceled ones from etcd. */
bool migrator_recover(migrator_t *self);
bool migrator_switch(migrator_t *self);
/* Warns if etcd accepts writes after the switch. */
void migrator_warn_if_unfenced(migrator_t *self);

/* ---- migrate_finish.c ---- */

/* Lists the addresses of etcd's members, and connects to them, so that migrator_finish can see them stop. */
bool migrator_find_members(migrator_t *self, strings_t *addresses);
void source_destroy(source_t **self_p);
/* Waits until etcd has stopped, and then lets leases expire. Also fails if etcd was seen to accept writes. */
bool migrator_finish(migrator_t *self);
