#include "cli/commands/history/changes.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "cli/kv_requests.h"
#include "cli/streams.h"
#include "messages/zmq/native_event.h"

typedef struct {
    const changes_query_t *wanted;
    Quoral__EventsRequest request;
    Quoral__Position after; /* last position delivered; a retry resumes after it */
    int64_t complete, compacted;
    int64_t first_deletion; /* a revision, or 0 */
    bool has_changes;
} changes_reader_t;

static bool on_message(void *arg, const uint8_t *message, size_t size)
{
    changes_reader_t *self = arg;
    Quoral__EventsResponse *page = quoral__events_response__unpack(NULL, size, message);
    for (size_t i = 0; page && i < page->n_events; i++) {
        const Quoral__PositionedEvent *change = page->events[i];
        if (change->position && change->event && change->event->kv) {
            self->wanted->on_change(self->wanted->context, change);
            self->after.revision = change->position->revision;
            self->after.sub = change->position->sub;
            self->request.since_ms = 0;
            self->has_changes = true;
            if (!self->first_deletion && change->event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE) {
                self->first_deletion = change->position->revision;
            }
        }
    }
    if (page && page->complete) {
        self->complete = page->complete->revision;
        self->compacted = page->compacted;
    }
    quoral__events_response__free_unpacked(page, NULL);
    return true;
}

static int run(void *arg, grpc_client_t *client, int64_t timeout_ms, grpc_status_t *status)
{
    changes_reader_t *self = arg;
    return streams_read(client, "/quoral.Native/Events", &self->request.base, timeout_ms,
                        on_message, self, status);
}

/* Returns whether a matching key that was created before the compaction still existed then, or may have. */
static bool has_older_key(cli_t *cli, const changes_query_t *wanted, int64_t compacted)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = kv_prefix_start(wanted->prefix);
    range.range_end = wanted->is_key ? range.range_end : kv_prefix_end(wanted->prefix);
    range.revision = compacted;
    range.max_create_revision = compacted - 1;
    range.keys_only = true;
    range.limit = 1;
    ProtobufCMessage *response = NULL;
    char *error = NULL;
    bool has_key = cli_call(cli, cli->client, "/etcdserverpb.KV/Range", &range.base,
                            &etcdserverpb__range_response__descriptor, cli_command_timeout_ms(cli),
                            RETRY_REPEATABLE, &response, &error) != 0 ||
                   ((const Etcdserverpb__RangeResponse *)response)->n_kvs > 0;
    protobuf_c_message_free_unpacked(response, NULL);
    free(error);
    free(range.key.data);
    free(range.range_end.data);
    return has_key;
}

/* Most clusters have been compacted at some time, which does not affect keys that were created later. A key that was
 * deleted earlier leaves no trace, so an empty history may always be incomplete. */
static bool is_cut_short(cli_t *cli, const changes_reader_t *self)
{
    return self->compacted && (self->wanted->since_ms > CHANGES_ALL_TIME || !self->has_changes ||
                               self->first_deletion == self->compacted ||
                               has_older_key(cli, self->wanted, self->compacted));
}

int changes_read(cli_t *cli, const changes_query_t *wanted, int64_t *complete_p)
{
    changes_reader_t self = {
        .wanted = wanted, .request = QUORAL__EVENTS_REQUEST__INIT, .after = QUORAL__POSITION__INIT};
    Quoral__Position through = QUORAL__POSITION__INIT;
    buf_t subscription = {0};
    native_subscription(&subscription, wanted->with_previous ? NATIVE_PREVIOUS : NATIVE_EVENTS,
                        slice_str(wanted->prefix), wanted->is_key);
    self.request.subscription =
        (ProtobufCBinaryData){.data = subscription.data, .len = subscription.len};
    self.request.since_ms = wanted->since_ms;
    self.request.after = &self.after;
    self.after.revision = wanted->from - 1;
    self.after.sub = NATIVE_SUB_MAX;
    through.revision = wanted->through;
    through.sub = NATIVE_SUB_MAX;
    self.request.through = wanted->through ? &through : NULL;
    bool is_limited = flags_changed(&cli->flags, "command-timeout");
    cli_call_t call = {run, &self, is_limited ? cli_command_timeout_ms(cli) : GRPC_UNTIL_REFUSED,
                       RETRY_BRIEFLY};
    char *error = NULL;
    int code = EXIT_DONE;
    int rc = cli_repeat(cli, cli->client, &call, &error);
    if (rc != 0) {
        code = cli_fail(cli, EXIT_ERROR, "%s%s", error,
                        rc == GRPC_UNIMPLEMENTED ? " (this command needs a Quoral server)" : "");
        free(error);
    }
    if (is_cut_short(cli, &self)) {
        (void)fflush(cli->out);
        (void)fprintf(
            cli->err,
            "Warning: changes may be missing, because the history before revision %" PRId64
            " has been compacted; --from reads a backup\n",
            self.compacted);
    }
    buf_deinit(&subscription);
    if (complete_p) {
        *complete_p = self.complete;
    }
    return code;
}
