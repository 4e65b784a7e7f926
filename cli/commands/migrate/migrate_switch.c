/* Moves the right to write from etcd to Quoral.
 *
 * etcd is fenced with its CORRUPT alarm, which survives restarts, and stops writes and lease expiry. Two writable
 * copies never exist, because Quoral opens only while the fence of the current attempt is up, and a fence is removed
 * only after Quoral has committed that its attempt is canceled. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/commands/migrate/migrator.h"
#include "cli/kv_requests.h"

enum { REHEARSALS_MAX = 10 };

/* ---- the fence ---- */

static const Etcdserverpb__AlarmResponse *
call_alarm(migrator_t *self, Etcdserverpb__AlarmRequest__AlarmAction action, uint64_t id)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = action;
    request.memberid = id;
    request.alarm = ETCDSERVERPB__ALARM_TYPE__CORRUPT;
    return ASK(self, etcd, "Maintenance/Alarm", request, alarm);
}

/* Removes the fences of canceled attempts. With `refuses_others`, any other CORRUPT alarm but `own` is an error. */
static bool clear_fences(migrator_t *self, uint64_t own, bool refuses_others)
{
    const Etcdserverpb__AlarmResponse *list =
        call_alarm(self, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET, 0);
    for (size_t i = 0; list && i < list->n_alarms; i++) {
        uint64_t id = list->alarms[i]->memberid;
        if ((id ^ self->state->attempt) <= ATTEMPT_MASK && id < self->state->attempt) {
            if (!call_alarm(self, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE, id)) {
                return false;
            }
            migrator_say(self, "Canceled the switch, and removed its alarm from etcd.");
            return clear_fences(self, own, refuses_others);
        }
        if (refuses_others && (!own || id != own)) {
            return migrator_fail(
                self,
                "etcd has a CORRUPT alarm (member ID %" PRIu64 ") that is not from this switch\n"
                "Either etcd was switched to another Quoral cluster, or its data is corrupt. Run "
                "`etcdctl alarm disarm` only if you have ruled out both.",
                id);
        }
    }
    return list != NULL;
}

/* Tries a write that changes nothing. The alarm list is no proof, because in etcd 3.4 and 3.5, raising or disarming
 * NOSPACE lets writes through while CORRUPT is still listed. */
static bool probe_fence(migrator_t *self, bool *is_fenced)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = request.range_end = kv_borrow(slice_str("/"));
    bool is_accepted = ASK(self, etcd, "KV/DeleteRange", request, delete_range);
    *is_fenced = !is_accepted && cli_is_error(&self->etcd.status, API_CORRUPT);
    return (is_accepted || *is_fenced) && migrator_sync(self, &self->etcd);
}

static bool cancel(migrator_t *self, uint64_t attempt)
{
    Quoral__MigrateRequest request = QUORAL__MIGRATE_REQUEST__INIT;
    request.attempt = attempt;
    self->etcd_condition = MIGRATOR_FENCED;
    if (!migrator_step(self, QUORAL__MIGRATION_STEP__CANCEL, &request) ||
        !clear_fences(self, 0, false)) {
        return false;
    }
    self->etcd_condition = "The switch is canceled and its alarm is removed, so etcd is unchanged.";
    return true;
}

bool migrator_recover(migrator_t *self)
{
    return self->state->phase == QUORAL__MIGRATION_PHASE__SWITCHING
               ? cancel(self, self->state->attempt)
               : clear_fences(self, 0, false);
}

/* ---- the switch ---- */

/* Copies everything that etcd has committed so far. */
static bool copy_rest(migrator_t *self)
{
    return migrator_sync(self, &self->etcd) && migrator_follow(self, self->etcd_revision) &&
           migrator_copy_compaction(self) && migrator_copy_leases(self) &&
           migrator_read_auth(self) &&
           (migrator_has_auth(self) ||
            migrator_fail(
                self, "etcd's users or roles have changed since the snapshot\n"
                      "Run this command again to copy them, and do not change them meanwhile."));
}

/* Repeats the work of the pause in advance, until little is left. */
static bool rehearse(migrator_t *self)
{
    for (int i = 0; i < REHEARSALS_MAX; i++) {
        int64_t begin_ms = cli_now_ms();
        if (!copy_rest(self)) {
            return false;
        }
        if (cli_now_ms() - begin_ms < cli_command_timeout_ms(self->cli) / 10) {
            break;
        }
    }
    return true;
}

static bool fence_and_open(migrator_t *self, Quoral__MigrateRequest *prepare)
{
    Quoral__MigrateRequest request = QUORAL__MIGRATE_REQUEST__INIT;
    uint64_t id = prepare->attempt;
    bool is_fenced = false;
    if (!migrator_step(self, QUORAL__MIGRATION_STEP__PREPARE, prepare) ||
        !call_alarm(self, ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE, id) ||
        !clear_fences(self, id, true) || !copy_rest(self) || !probe_fence(self, &is_fenced)) {
        return false;
    }
    if (!is_fenced || self->etcd_revision != self->state->revision) {
        return migrator_fail(
            self,
            "etcd accepted writes although its CORRUPT alarm was raised\n"
            "Stop whatever disarms etcd's alarms, check its quota, and run this command again.");
    }
    request.attempt = prepare->attempt;
    request.revision = self->etcd_revision;
    request.auth_digest = (ProtobufCBinaryData){AUTH_DIGEST_BYTES, self->auth.digest};
    request.enables_auth = self->auth.is_enabled;
    return migrator_step(self, QUORAL__MIGRATION_STEP__SWITCH, &request);
}

static bool pause_writes(migrator_t *self, const strings_t *addresses)
{
    Quoral__MigrateRequest prepare = QUORAL__MIGRATE_REQUEST__INIT;
    prepare.attempt = self->state->attempt;
    prepare.source_urls = addresses->items;
    prepare.n_source_urls = addresses->n;
    migrator_say(self,
                 "Stopping writes on etcd with its CORRUPT alarm. If this command dies before it "
                 "has switched, run it again without --switch to reopen etcd. If Quoral is lost "
                 "too, stop its members for good, and run `etcdctl alarm disarm`.");
    int64_t begin_ms = cli_now_ms();
    migrator_set_paused(self, true);
    bool is_done = fence_and_open(self, &prepare);
    self->pause_end_ms = 0; /* signals stay caught until the switch is canceled */
    if (is_done) {
        migrator_say(self, "Writes were paused for %" PRId64 " ms.", cli_now_ms() - begin_ms);
    } else {
        char *reason = xstrdup(self->error);
        if (cancel(self, prepare.attempt)) {
            migrator_fail(self, "%s", reason);
        } else {
            migrator_fail(self,
                          "%s\n"
                          "The switch could not be canceled: %s",
                          reason, self->error);
        }
        free(reason);
    }
    migrator_set_paused(self, false);
    return is_done;
}

bool migrator_switch(migrator_t *self)
{
    strings_t addresses = {0};
    if (self->auth.hides_passwords) {
        migrator_say(self,
                     "Warning: etcd 3.4 does not reveal password changes. A password that is "
                     "changed between this run's snapshot and the switch keeps its old value.");
    }
    bool is_done = clear_fences(self, 0, true) && migrator_confirm(self) &&
                   migrator_compare_hashes(self) && migrator_find_members(self, &addresses) &&
                   migrator_catch_up(self) && rehearse(self) && pause_writes(self, &addresses);
    strings_deinit(&addresses);
    return is_done;
}

void migrator_warn_if_unfenced(migrator_t *self)
{
    bool is_fenced = false;
    self->is_impatient = true;
    if (probe_fence(self, &is_fenced) &&
        (!is_fenced || self->etcd_revision > self->state->revision)) {
        migrator_say(self,
                     "Warning: ETCD'S ALARM WAS LIFTED, AND QUORAL DOES NOT GET ITS WRITES. Stop "
                     "etcd at once. It has accepted %" PRId64 " since the switch.",
                     self->etcd_revision - self->state->revision);
    }
    self->is_impatient = false;
}
