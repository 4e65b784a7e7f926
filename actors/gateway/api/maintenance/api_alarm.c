/* The Alarm RPC. The request core enforces the alarms (core/api_write.c). */
#include <assert.h>

#include "actors/gateway/api/maintenance/api_maintenance.h"
#include "messages/field_numbers.h"
#include "messages/version.h"
#include "store/mvcc/meta/mvcc_alarm.h"

/* The request is re-encoded, so that a client cannot pass off its alarm as one raised by a server. */
static void propose_alarm(api_t *self, call_t *call, const alarm_request_t *asked)
{
    alarm_t alarm = {.member_id = (uint64_t)asked->member_id, .type = asked->type};
    buf_t request = {0};
    alarm_request_append(&request, asked->action, &alarm);
    api_propose(self, call, OP_ALARM, buf_slice(&request));
    buf_deinit(&request);
}

void api_on_alarm(api_t *self, call_t *call, request_t *request)
{
    const alarm_request_t *asked = &request->alarm;
    if (self->rights && asked->action != ALARM_GET && !api_admits_root(self, call)) {
        return;
    }
    bool is_known = asked->action >= ALARM_GET && asked->action <= ALARM_DEACTIVATE;
    if (!is_known) {
        api_fail(self, call, API_ALARM_ACTION);
    } else if (asked->action == ALARM_GET || asked->type == ALARM_NONE) {
        call->request = bytes_take(&request->message);
        api_read_soon(self, call, false);
    } else if (api_require_level(self, call, request, LEVEL_FLOOR)) {
        propose_alarm(self, call, asked);
    }
}

static void append_alarms(buf_t *out, const alarms_t *alarms, int32_t type)
{
    buf_t item = {0};
    for (size_t i = 0; i < alarms->count; i++) {
        /* Only the fields that etcd has are sent. */
        alarm_t alarm = {.member_id = alarms->items[i].member_id, .type = alarms->items[i].type};
        if (type == ALARM_NONE || alarm.type == type) {
            buf_clear(&item);
            alarm_append(&item, &alarm);
            buf_field_bytes(out, PB_ALARM_RESPONSE_ALARMS, buf_slice(&item));
        }
    }
    buf_deinit(&item);
}

/* Responds with the list of alarms. Activating or deactivating ALARM_NONE does nothing and gets an empty list. */
void api_alarm_read(api_t *self, call_t *call)
{
    request_t request;
    int malformed = decode_alarm(bytes_slice(call->request), &request);
    assert(!malformed); /* it was decoded before */
    alarms_t alarms = {0};
    int rc = mvcc_alarms(self->view->reader, &alarms);
    if (rc < 0) {
        alarms_deinit(&alarms);
        api_broken(self, rc);
        return;
    }
    buf_t out = {0};
    header_append(&self->header, &out, self->view->head.revision, self->role.term);
    if (request.alarm.action == ALARM_GET) {
        append_alarms(&out, &alarms, request.alarm.type);
    }
    alarms_deinit(&alarms);
    api_answer_buf(self, call, &out);
}
