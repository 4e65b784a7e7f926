/* The list comes from the applied configuration, so serving it involves no other member. It is encoded once for all
 * clients, and sent only when it has changed. */
#include "actors/gateway/api/endpoints/api_endpoints.h"

#include <stdlib.h>

#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "messages/field_numbers.h"
#include "net/urls.h"

/* Bounds the traffic to clients while a member's connection flaps. */
enum { REFRESH_INTERVAL_US = 500 * 1000 };

typedef struct {
    bytes_t *response;    /* the current EndpointsResponse; NULL before the first call */
    uint64_t refresh_us;  /* when `response` is next rebuilt */
    call_list_t current;  /* the calls that were sent `response` */
    call_list_t outdated; /* the calls that still need it */
} endpoints_service_t;

/* Returns the member's ZeroMQ port on the host of its first TCP client URL, or NULL. The caller frees it. */
static char *endpoint_of(const Quoral__ConfigurationMember *member)
{
    bool serves_clients = !member->learner || member->is_managed;
    if (!serves_clients || member->native_port == 0) {
        return NULL;
    }
    char *endpoint = NULL;
    for (size_t i = 0; i < member->n_client_urls && !endpoint; i++) {
        urls_t urls = {0};
        char *error = urls_parse_each(&urls, (const char *const *)&member->client_urls[i], 1);
        if (!error && !url_is_unix(urls.items) && !url_host_is_any(urls.items->host)) {
            endpoint = host_port_join_number("tcp", urls.items->host, member->native_port);
        }
        free(error);
        urls_deinit(&urls);
    }
    return endpoint;
}

static void append_member(const api_t *self, const Quoral__ConfigurationMember *member, buf_t *out)
{
    char *endpoint = endpoint_of(member);
    if (!endpoint) {
        return;
    }
    buf_t fields = {0};
    buf_field_u64(&fields, PB_NATIVE_MEMBER_ENDPOINT_ID, member->id);
    buf_field_bytes(&fields, PB_NATIVE_MEMBER_ENDPOINT_NAME, slice_str(member->name));
    buf_field_bytes(&fields, PB_NATIVE_MEMBER_ENDPOINT_URL, slice_str(endpoint));
    buf_field_u64(&fields, PB_NATIVE_MEMBER_ENDPOINT_IS_ACTIVE,
                  api_reaches(self, member->id, DEADLINE_NONE));
    buf_field_bytes(out, PB_NATIVE_ENDPOINTS_RESPONSE_ENDPOINTS, buf_slice(&fields));
    buf_deinit(&fields);
    free(endpoint);
}

static void refresh(const api_t *self, endpoints_service_t *service)
{
    buf_t out = {0};
    for (size_t i = 0; self->members && i < self->members->n_members; i++) {
        append_member(self, self->members->members[i], &out);
    }
    if (!service->response || !slice_equal(buf_slice(&out), bytes_slice(service->response))) {
        bytes_unref(&service->response);
        service->response = bytes_new(out.data, out.len);
        call_list_move(&service->outdated, PHASE_SERVICE, &service->current);
    }
    buf_deinit(&out);
    service->refresh_us = self->now_us + REFRESH_INTERVAL_US;
}

static void send_response(api_t *self, endpoints_service_t *service, call_t *call)
{
    bytes_t *message = bytes_ref(service->response);
    api_send(self, call, &message);
    call_list_leave(call);
    call_list_add(&service->current, PHASE_SERVICE, call);
}

/* A client that does not read has at most one list queued, and gets the newest one when it resumes. */
static void update_clients(api_t *self, endpoints_service_t *service)
{
    if (self->now_us < service->refresh_us) {
        return;
    }
    refresh(self, service);
    for (call_t *call = service->outdated.first, *next = NULL; call; call = next) {
        next = call->next;
        if (call->unsent_bytes == 0) {
            send_response(self, service, call);
        }
    }
}

void api_on_endpoints(api_t *self, call_t *call, request_t *request)
{
    (void)request;
    api_clear_timeout(self, call);
    update_clients(self, call->service);
    send_response(self, call->service, call);
}

static bool has_clients(const endpoints_service_t *service)
{
    return service->current.first || service->outdated.first;
}

static void end_turn(api_t *self, void *state)
{
    if (has_clients(state)) {
        update_clients(self, state);
    }
}

static uint64_t deadline(const api_t *self, const void *state)
{
    (void)self;
    const endpoints_service_t *service = state;
    return has_clients(service) ? service->refresh_us : DEADLINE_NONE;
}

static void end_anonymous_calls(api_t *self, const call_list_t *calls)
{
    for (call_t *call = calls->first, *next = NULL; call; call = next) {
        next = call->next;
        if (!call->caller || !call->caller->user) {
            api_fail(self, call, API_USER_EMPTY);
        }
    }
}

/* Calls that began while authentication was disabled end when it is enabled. Tokens are not checked again, because
 * their expiry would make all clients log in at once. */
static void on_event(api_t *self, void *state, api_event_t event)
{
    endpoints_service_t *service = state;
    if (event == API_EVENT_RIGHTS && self->rights) {
        end_anonymous_calls(self, &service->current);
        end_anonymous_calls(self, &service->outdated);
    }
}

static void destroy(api_t *self, void *state)
{
    (void)self;
    endpoints_service_t *service = state;
    bytes_unref(&service->response);
}

const api_service_t api_endpoints_service = {.state_size = sizeof(endpoints_service_t),
                                             .event = on_event,
                                             .end_turn = end_turn,
                                             .deadline = deadline,
                                             .destroy = destroy};
