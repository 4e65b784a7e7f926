/* Applies alarm requests. Alarms change only through the log. The gateway rejects the requests that an alarm forbids
 * before it proposes them, so applying an entry never depends on an alarm. */

#include "actors/applier/applier_state.h"
#include "messages/field_numbers.h"

/* Adds the alarm to the response. Clients are not told whether the server or a client raised it. */
static void add_to_response(answer_t *answer, const alarm_t *alarm)
{
    if (answer->wanted) {
        buf_t item = {0};
        alarm_append(&item, &(alarm_t){.member_id = alarm->member_id, .type = alarm->type});
        buf_field_bytes(&answer->body, PB_ALARM_RESPONSE_ALARMS, buf_slice(&item));
        buf_deinit(&item);
    }
}

static void log_alarm(const applier_t *self, const char *text, const alarm_t *alarm, outbox_t *out)
{
    /* replayed entries were logged before the restart */
    if (self->restore.phase != RESTORE_SERVING) {
        return;
    }
    buf_t name = {0};
    alarm_name(&name, alarm->type);
    outbox_log(out, LEVEL_WARN, text,
               LOG_FIELDS(log_slice("alarm", buf_slice(&name)), log_hex("member", alarm->member_id),
                          log_text("by", alarm->by_server ? "server" : "client"),
                          log_if(alarm->note.len > 0, log_slice("note", alarm->note))));
    buf_deinit(&name);
}

static int raise_alarm(applier_t *self, const alarm_t *alarm, answer_t *answer, outbox_t *out)
{
    alarm_change_t news = ALARM_UNCHANGED;
    bool is_member = true;
    int rc = alarm->by_server ? members_may_have(self, alarm->member_id, &is_member) : 0;
    if (rc || !is_member) { /* the member was removed, so nothing would clear its alarm */
        return rc;
    }
    rc = mvcc_alarm_raise(self->mvcc, alarm, &news, &self->alarms);
    if (rc > 0) {
        answer->error = (api_error_t)rc;
        return 0;
    }
    if (rc == 0) {
        add_to_response(answer, alarm);
    }
    if (rc == 0 && news != ALARM_UNCHANGED) {
        log_alarm(self,
                  news == ALARM_IS_NEW ? "an alarm has been raised"
                                       : "the reason for an alarm was updated",
                  alarm, out);
    }
    return rc;
}

static int end_alarm(applier_t *self, const alarm_t *alarm, answer_t *answer, outbox_t *out)
{
    bool ended = false;
    int rc = mvcc_alarm_clear(self->mvcc, alarm, &ended, &self->alarms);
    if (rc == 0 && ended) {
        add_to_response(answer, alarm);
        log_alarm(self, "an alarm has been cleared", alarm, out);
        if (alarm->member_id == self->cfg.member_id && alarm->type == ALARM_NOSPACE) {
            msg_t *msg = msg_new(MSG_ALARM_CLEARED);
            outbox_put(out, ACTOR_MAINTENANCE, &msg);
        }
    }
    return rc;
}

int apply_alarm(applier_t *self, slice_t request, answer_t *answer, outbox_t *out)
{
    int32_t action = 0;
    alarm_t alarm;
    if (alarm_request_parse(request, &action, &alarm) || alarm.type == ALARM_NONE) {
        return APPLY_MALFORMED;
    }
    /* The server's own alarm needs no root: it can be triggered by any user's write that exceeds the quota. */
    int rc = alarm.by_server ? 0 : users_check_named_root(self);
    if (rc) {
        answer->error = rc > 0 ? (api_error_t)rc : API_NONE;
        return rc < 0 ? rc : 0;
    }
    switch (action) {
    case ALARM_ACTIVATE: return raise_alarm(self, &alarm, answer, out);
    case ALARM_DEACTIVATE: return end_alarm(self, &alarm, answer, out);
    default: return APPLY_MALFORMED;
    }
}
