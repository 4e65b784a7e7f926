/* Assembles the api from the request core and its services. No other file knows all of them. */
#include "actors/gateway/api/auth/api_auth.h"
#include "actors/gateway/api/cluster/api_cluster.h"
#include "actors/gateway/api/endpoints/api_endpoints.h"
#include "actors/gateway/api/kv/api_kv.h"
#include "actors/gateway/api/lease/api_lease.h"
#include "actors/gateway/api/locks/api_locks.h"
#include "actors/gateway/api/maintenance/api_maintenance.h"
#include "actors/gateway/api/reports/api_reports.h"
#include "actors/gateway/api/status/api_status.h"
#include "actors/gateway/api/watch/api_watch.h"

static const api_method_t methods[METHOD_COUNT] = {
#define X(id, grpc_service, name, type, need, decoder, owner, handler, ...)                        \
    [METHOD_##id] = {.service = API_SERVICE_##owner,                                               \
                     .needs = (need),                                                              \
                     .decode = (decoder),                                                          \
                     .handle = (handler),                                                          \
                     __VA_ARGS__},
    API_METHODS(X)
#undef X
};

static const api_service_t *const services[API_SERVICE_COUNT] = {
    [API_SERVICE_KV] = &api_kv_service,
    [API_SERVICE_LOCKS] = &api_locks_service,
    [API_SERVICE_CLUSTER] = &api_cluster_service,
    [API_SERVICE_AUTH] = &api_auth_service,
    [API_SERVICE_WATCH] = &api_watch_service,
    [API_SERVICE_LEASE] = &api_lease_service,
    [API_SERVICE_REPORTS] = &api_reports_service,
    [API_SERVICE_MAINTENANCE] = &api_maintenance_service,
    [API_SERVICE_STATUS] = &api_status_service,
    [API_SERVICE_ENDPOINTS] = &api_endpoints_service,
};

api_t *api_new(const api_cfg_t *cfg, const api_sink_t *sink, metrics_t *metrics)
{
    return api_core_new(cfg, sink, metrics, methods, services);
}
