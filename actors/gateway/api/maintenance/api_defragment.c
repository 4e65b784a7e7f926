/* Defragment: the store reclaims the disk space of deleted rows in a background thread, and the gateway polls for
 * completion. Other requests are not blocked. Calls that arrive during a run share the next one. */
#include "actors/gateway/api/maintenance/maintenance_private.h"
#include "base/text/go_value.h"

enum { POLL_US = 50000 };

static const char no_space[] = "quoral: not enough disk space (128 MiB must stay free) or file "
                               "descriptors to defragment the whole store";

/* As in etcd, only the client's own deadline limits the call. */
void api_on_defragment(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    api_clear_timeout(self, call);
    maintenance_service_t *service = call->service;
    call_list_add(&service->defragment.next, PHASE_SERVICE, call);
}

static void begin(api_t *self, defragment_t *defragment)
{
    defragment->store = shared_ref(self->store);
    defragment->since_us = self->now_us;
    call_list_move(&defragment->running, PHASE_SERVICE, &defragment->next);
    kv_t *kv = shared_object(defragment->store);
    outbox_log(self->out, LEVEL_INFO, "starting defragment",
               LOG_FIELDS(log_u64("current-db-size-bytes", kv_size_bytes(kv))));
    metrics_set(self->metrics, METRIC_DEFRAG_INFLIGHT, 1);
    api_release_store(self);
    kv_defragment(kv);
    defragment->poll_us = self->now_us + POLL_US;
}

/* The response is empty; it does not even have a header. */
static void answer(api_t *self, defragment_t *defragment, int result)
{
    call_t *call = NULL;
    while ((call = call_list_take(&defragment->running))) {
        if (result == 0) {
            bytes_t *response = bytes_new(NULL, 0);
            api_answer(self, call, &response);
        } else {
            api_finish(self, call, GRPC_RESOURCE_EXHAUSTED, no_space);
        }
    }
}

static void end(api_t *self, defragment_t *defragment, int result)
{
    uint64_t took_us = metrics_elapsed_us(defragment->since_us, self->now_us);
    char took[GO_DURATION_BYTES];
    go_format_duration((int64_t)took_us * 1000, took);
    uint64_t size_bytes = kv_size_bytes(shared_object(defragment->store));
    outbox_log(self->out, result ? LEVEL_WARN : LEVEL_INFO,
               result ? no_space : "finished defragment",
               LOG_FIELDS(log_u64("current-db-size-bytes", size_bytes), log_text("took", took)));
    metrics_observe(self->metrics, HISTOGRAM_DEFRAG, took_us);
    metrics_set(self->metrics, METRIC_DEFRAG_INFLIGHT, 0);
    shared_unref(&defragment->store);
    answer(self, defragment, result);
}

void api_run_defragment(api_t *self, defragment_t *defragment)
{
    if (defragment->store && self->now_us >= defragment->poll_us && api_can_read(self)) {
        int result = kv_defragmented(shared_object(defragment->store));
        if (result < 0) {
            api_broken(self, result);
        } else if (result != KV_LATER) {
            end(self, defragment, result);
        }
    }
    /* A run that another gateway has started may already have passed what was deleted before these calls. */
    if (!defragment->store && defragment->next.count && api_can_read(self) &&
        kv_defragmented(shared_object(self->store)) != KV_LATER) {
        begin(self, defragment);
    }
    if (self->now_us >= defragment->poll_us) {
        defragment->poll_us = self->now_us + POLL_US;
    }
}
