/* Writes a v1.Pod as the API server stores it: the magic "k8s\0" and a runtime.Unknown around the protobuf message. The
 * field numbers are those of generated.proto in k8s.io/api/core/v1 and k8s.io/apimachinery/pkg/apis/meta/v1.
 *
 * The pod is a running service with an init container and two sidecars. A large part of a real pod is managedFields,
 * which lists in JSON every field that a controller has set, so the writer produces both forms at once. */
#include "tests/bench/load_pod_template.h"

#include <assert.h>
#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/prng.h"
#include "tests/bench/load_pod.h"

enum { POD_BYTES = 20000, DEPTH_MAX = 12, TEXT_MAX = 256, CONTAINERS = 4, VOLUMES = 6 };

/* ---- vocabulary ---- */

/* clang-format off */
static const char *const DOMAINS[] = {
    "billing", "checkout", "search", "catalog", "identity", "payments", "shipping", "inventory", "ledger", "fraud",
    "media", "profile", "pricing", "notification", "analytics", "loyalty", "support", "routing", "forecast", "review",
    "warehouse", "invoice", "campaign", "session", "document", "calendar", "geocoding", "tax", "audit", "partner"};
static const char *const ROLES[] = {
    "api", "worker", "gateway", "indexer", "scheduler", "frontend", "consumer", "exporter", "backend", "sync"};
static const char *const COMPONENTS[] = {
    "postgres", "redis", "kafka", "s3", "otel", "sentry", "vault", "grpc", "http", "smtp", "oauth", "jwt", "ldap",
    "elasticsearch", "rabbitmq", "statsd", "cache", "queue", "upstream", "tracing", "metrics", "log", "feature", "tls",
    "mongodb", "webhook", "dns", "proxy", "cassandra", "clickhouse", "memcached", "jaeger", "aws", "cors", "admin"};
static const char *const QUALIFIERS[] = {
    "primary", "replica", "read", "write", "connect", "idle", "batch", "retry", "client", "server", "default", "bulk",
    "internal", "public", "fallback", "stream", "pool", "request", "response", "shard", "export", "health", "legacy"};
static const char *const CHOICES[] = {
    "info", "json", "round_robin", "snappy", "earliest", "verify-full", "eu-west-1", "us-east-2", "strict", "warn",
    "parentbased_traceidratio", "SCRAM-SHA-512", "exponential", "least_request", "production", "LOCAL_QUORUM"};

typedef enum { AS_URL, AS_NUMBER, AS_DURATION, AS_FLAG, AS_CHOICE, AS_PATH, AS_ID, AS_SECRET } setting_kind_t;
static const struct { const char *name; setting_kind_t kind; } SETTINGS[] = {
    {"url", AS_URL}, {"endpoint", AS_URL}, {"address", AS_URL}, {"port", AS_NUMBER}, {"max_size", AS_NUMBER},
    {"concurrency", AS_NUMBER}, {"limit", AS_NUMBER}, {"buffer_bytes", AS_NUMBER}, {"timeout", AS_DURATION},
    {"interval", AS_DURATION}, {"backoff", AS_DURATION}, {"ttl", AS_DURATION}, {"enabled", AS_FLAG},
    {"skip_verify", AS_FLAG}, {"mode", AS_CHOICE}, {"policy", AS_CHOICE}, {"strategy", AS_CHOICE}, {"file", AS_PATH},
    {"directory", AS_PATH}, {"tenant_id", AS_ID}, {"client_id", AS_ID}, {"password", AS_SECRET}, {"token", AS_SECRET}};

static const char *const CONTAINER_NAMES[CONTAINERS] = {"app", "envoy-proxy", "log-shipper", "migrate-schema"};
static const struct { const char *name, *path; } MOUNTS[VOLUMES] = {
    {"config", "/etc/service/config"}, {"credentials", "/var/run/credentials"}, {"scratch", "/tmp"},
    {"proxy-bootstrap", "/etc/envoy"}, {"workload-certs", "/etc/ssl/workload"}, {"logs", "/var/log/app"}};
static const char *const CONDITIONS[] = {
    "PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"};
/* clang-format on */

#define COUNT(list)   (sizeof(list) / sizeof *(list))
#define PICK(w, list) ((list)[prng_below(&(w)->prng, COUNT(list))])

size_t pod_hole_bytes(pod_hole_kind_t kind)
{
    switch (kind) {
    case POD_HOLE_NAME:
    case POD_HOLE_TOKEN: return POD_NAME_SUFFIX_BYTES;
    case POD_HOLE_UID: return 36;
    case POD_HOLE_POD_IP:
    case POD_HOLE_HOST_IP: return sizeof "100.100" - 1;
    case POD_HOLE_CONTAINER_ID: return 64;
    default: return POD_HOLE_BYTES_MIN;
    }
}

void pod_random_text(uint64_t *random, const char *alphabet, char *out, size_t len)
{
    prng_t prng = {*random};
    size_t letters = strlen(alphabet);
    for (size_t i = 0; i < len; i++) {
        out[i] = alphabet[(prng_next(&prng) >> 32) * letters >> 32];
    }
    *random = prng.state;
}

void pod_random_uid(uint64_t *random, char out[36])
{
    pod_random_text(random, POD_HEX_ALPHABET, out, 36);
    out[8] = out[13] = out[18] = out[23] = '-';
    out[14] = '4';
}

/* ---- a writer of protobuf and of managedFields ---- */

typedef struct {
    char text[TEXT_MAX];
} pod_text_t;

typedef struct {
    prng_t prng;
    size_t depth;
    buf_t levels[DEPTH_MAX]; /* the open messages, outermost first */
    uint32_t numbers[DEPTH_MAX];
    buf_t managed;
    size_t settings; /* environment variables of the main container; the others have fewer */
    const char *domain;
    pod_text_t app, namespace, hash, owner, images[CONTAINERS];
} pod_writer_t;

__attribute__((format(printf, 1, 2))) static pod_text_t format(const char *pattern, ...)
{
    pod_text_t out;
    va_list args;
    va_start(args, pattern);
    int len = vsnprintf(out.text, sizeof out.text, pattern, args);
    va_end(args);
    assert(len >= 0 && len < TEXT_MAX);
    return out;
}

static pod_text_t hole(pod_hole_kind_t kind)
{
    pod_text_t out = {{0}};
    memset(out.text, (int)kind, pod_hole_bytes(kind));
    return out;
}

static pod_text_t random_text(pod_writer_t *w, const char *alphabet, size_t len)
{
    pod_text_t out = {{0}};
    pod_random_text(&w->prng.state, alphabet, out.text, len);
    return out;
}

static pod_text_t random_uid(pod_writer_t *w)
{
    pod_text_t out = {{0}};
    pod_random_uid(&w->prng.state, out.text);
    return out;
}

/* In all of the following functions, a NULL name leaves the field out of managedFields. */
static void manage(pod_writer_t *w, const char *name)
{
    if (name) {
        buf_printf(&w->managed, "\"f:%s\":{},", name);
    }
}

static void begin_set(pod_writer_t *w, const char *name)
{
    buf_printf(&w->managed, "\"f:%s\":{\".\":{},", name);
}

static void end_set(pod_writer_t *w)
{
    w->managed.data[w->managed.len - 1] = '}'; /* in place of the last comma */
    buf_byte(&w->managed, ',');
}

static void text(pod_writer_t *w, uint32_t number, const char *name, const char *value)
{
    buf_field_bytes(&w->levels[w->depth], number, slice_str(value));
    manage(w, name);
}

/* Kubernetes uses proto2, which also encodes zero. */
static void integer(pod_writer_t *w, uint32_t number, const char *name, uint64_t value)
{
    buf_varint(&w->levels[w->depth], (uint64_t)number << 3);
    buf_varint(&w->levels[w->depth], value);
    manage(w, name);
}

static void begin(pod_writer_t *w, uint32_t number)
{
    assert(w->depth + 1 < DEPTH_MAX);
    w->numbers[++w->depth] = number;
}

static void end(pod_writer_t *w)
{
    buf_t *inner = &w->levels[w->depth];
    buf_field_bytes(inner - 1, w->numbers[w->depth--], buf_slice(inner));
    buf_clear(inner);
}

/* Begins an element of a list, which managedFields identifies by its key. */
static void begin_item(pod_writer_t *w, uint32_t number, const char *key, const char *value)
{
    begin(w, number);
    buf_printf(&w->managed, "\"k:{\\\"%s\\\":\\\"%s\\\"}\":{\".\":{},", key, value);
}

static void begin_managed(pod_writer_t *w, uint32_t number, const char *name)
{
    begin(w, number);
    begin_set(w, name);
}

/* Ends what begin_item or begin_managed has begun. */
static void end_managed(pod_writer_t *w)
{
    end_set(w);
    end(w);
}

/* A message whose only field is a string. */
static void wrapped(pod_writer_t *w, uint32_t number, const char *name, const char *value)
{
    begin(w, number);
    text(w, 1, name, value);
    end(w);
}

static void map_entry(pod_writer_t *w, uint32_t number, const char *key, const char *value)
{
    begin(w, number);
    text(w, 1, key, key);
    text(w, 2, NULL, value);
    end(w);
}

static void timestamp(pod_writer_t *w, uint32_t number, const char *name, pod_hole_kind_t kind)
{
    begin(w, number);
    buf_printf(&w->levels[w->depth], "\x08%s\x06", hole(kind).text);
    integer(w, 2, name, 0);
    end(w);
}

/* ---- the spec ---- */

static pod_text_t setting_value(pod_writer_t *w, setting_kind_t kind, const char *component)
{
    unsigned number = (unsigned)prng_below(&w->prng, 10000);
    const char *domain = PICK(w, DOMAINS);
    switch (kind) {
    case AS_URL:
        return format("https://%s-%s.%s.svc.cluster.local:%u", component, PICK(w, QUALIFIERS),
                      domain, number);
    case AS_NUMBER: return format("%u", number);
    case AS_DURATION: return format("%ums", number / 50 * 50);
    case AS_FLAG: return format("%s", number % 2 ? "true" : "false");
    case AS_CHOICE: return format("%s", PICK(w, CHOICES));
    case AS_PATH: return format("/var/lib/%s/%s/%s", component, domain, PICK(w, ROLES));
    default: return random_uid(w);
    }
}

/* The number makes the name unique within its container. */
static void write_setting(pod_writer_t *w, size_t number)
{
    const char *component = COMPONENTS[(number * 11 + w->app.text[0]) % COUNT(COMPONENTS)];
    const char *qualifier = QUALIFIERS[(number * 7 + w->app.text[1]) % COUNT(QUALIFIERS)];
    size_t setting = prng_below(&w->prng, COUNT(SETTINGS));
    pod_text_t name = format("%s_%s_%s", component, qualifier, SETTINGS[setting].name);
    for (char *letter = name.text; *letter; letter++) {
        *letter = (char)toupper(*letter);
    }
    begin_item(w, 7, "name", name.text);
    text(w, 1, "name", name.text);
    if (SETTINGS[setting].kind == AS_SECRET) {
        text(w, 2, NULL, "");
        begin_managed(w, 3, "valueFrom");
        begin(w, 4);
        wrapped(w, 1, "secretKeyRef", format("%s-%s", w->domain, component).text);
        text(w, 2, NULL, SETTINGS[setting].name);
        end(w);
        end_managed(w);
    } else {
        text(w, 2, "value", setting_value(w, SETTINGS[setting].kind, component).text);
    }
    end_managed(w);
}

static void write_resources(pod_writer_t *w, size_t container)
{
    begin_managed(w, 8, "resources");
    for (uint32_t number = 1; number <= 2; number++) {
        begin_set(w, number == 1 ? "limits" : "requests");
        for (size_t i = 0; i < 2; i++) {
            const char *resource = i ? "memory" : "cpu";
            begin(w, number);
            text(w, 1, resource, resource);
            wrapped(w, 2, NULL, format("%u%s", (768u >> container) / number, i ? "Mi" : "m").text);
            end(w);
        }
        end_set(w);
    }
    end_managed(w);
}

static void write_probe(pod_writer_t *w, uint32_t number, const char *name, const char *path)
{
    begin_managed(w, number, name);
    begin(w, 1);
    begin_managed(w, 2, "httpGet");
    text(w, 1, "path", path);
    begin(w, 2);
    integer(w, 1, NULL, 0);
    integer(w, 2, "port", 8080);
    end(w);
    text(w, 4, "scheme", "HTTP");
    end_managed(w);
    end(w);
    static const char *const limits[] = {"initialDelaySeconds", "timeoutSeconds", "periodSeconds",
                                         "successThreshold", "failureThreshold"};
    for (uint32_t i = 0; i < COUNT(limits); i++) {
        integer(w, 2 + i, limits[i], 1 + prng_below(&w->prng, 30));
    }
    end_managed(w);
}

static bool has_mount(size_t container, size_t volume)
{
    return container == 0 || volume % (CONTAINERS - 1) == container - 1;
}

/* Admission adds the service account's volume, so no manager owns it. */
static void write_token_mount(pod_writer_t *w, uint32_t number, bool is_status)
{
    begin(w, number);
    text(w, 1, NULL, format("kube-api-access-%s", hole(POD_HOLE_TOKEN).text).text);
    integer(w, is_status ? 3 : 2, NULL, 1);
    text(w, is_status ? 2 : 3, NULL, "/var/run/secrets/kubernetes.io/serviceaccount");
    end(w);
}

static void write_container(pod_writer_t *w, uint32_t number, size_t container)
{
    begin_item(w, number, "name", CONTAINER_NAMES[container]);
    text(w, 1, "name", CONTAINER_NAMES[container]);
    text(w, 2, "image", w->images[container].text);
    for (size_t i = 0; i < 6; i++) {
        const char *component = PICK(w, COMPONENTS);
        size_t setting = prng_below(&w->prng, COUNT(SETTINGS));
        pod_text_t value = setting_value(w, SETTINGS[setting].kind, component);
        text(w, 4, i ? NULL : "args",
             format("--%s.%s=%s", component, SETTINGS[setting].name, value.text).text);
    }
    begin_set(w, "env");
    for (size_t i = 0; i < (container ? w->settings / 3 : w->settings); i++) {
        write_setting(w, i + container * 100);
    }
    end_set(w);
    write_resources(w, container);
    begin_set(w, "volumeMounts");
    for (size_t i = 0; i < VOLUMES; i++) {
        if (has_mount(container, i)) {
            begin_item(w, 9, "mountPath", MOUNTS[i].path);
            text(w, 1, "name", MOUNTS[i].name);
            text(w, 3, "mountPath", MOUNTS[i].path);
            end_managed(w);
        }
    }
    end_set(w);
    write_token_mount(w, 9, false);
    if (container < 2) {
        write_probe(w, 10, "livenessProbe", "/healthz");
        write_probe(w, 11, "readinessProbe", "/ready");
    }
    text(w, 13, "terminationMessagePath", "/dev/termination-log");
    text(w, 14, "imagePullPolicy", "IfNotPresent");
    text(w, 20, "terminationMessagePolicy", "File");
    end_managed(w);
}

static void write_volumes(pod_writer_t *w)
{
    begin_set(w, "volumes");
    for (size_t i = 0; i < VOLUMES; i++) {
        pod_text_t source = format("%s-%s-%s", w->app.text, MOUNTS[i].name,
                                   random_text(w, POD_NAME_ALPHABET, 10).text);
        begin_item(w, 1, "name", MOUNTS[i].name);
        text(w, 1, "name", MOUNTS[i].name);
        begin(w, 2);
        if (i % 3 == 0) {
            begin_managed(w, 19, "configMap");
            wrapped(w, 1, "name", source.text);
            integer(w, 3, "defaultMode", 0644);
            end_managed(w);
        } else if (i % 3 == 1) {
            begin_managed(w, 6, "secret");
            text(w, 1, "secretName", source.text);
            integer(w, 3, "defaultMode", 0644);
            end_managed(w);
        } else {
            wrapped(w, 2, "emptyDir", "");
        }
        end(w);
        end_managed(w);
    }
    end_set(w);
}

static void write_spec(pod_writer_t *w)
{
    begin_managed(w, 2, "spec");
    write_volumes(w);
    begin_set(w, "containers");
    for (size_t i = 0; i < CONTAINERS - 1; i++) {
        write_container(w, 2, i);
    }
    end_set(w);
    text(w, 3, "restartPolicy", "Always");
    integer(w, 4, "terminationGracePeriodSeconds", 30);
    text(w, 6, "dnsPolicy", "ClusterFirst");
    text(w, 8, "serviceAccountName", w->app.text);
    text(w, 9, "serviceAccount", w->app.text);
    text(w, 10, NULL, format("ip-10.0.%s.compute.internal", hole(POD_HOLE_HOST_IP).text).text);
    text(w, 19, "schedulerName", "default-scheduler");
    begin_set(w, "initContainers");
    write_container(w, 20, CONTAINERS - 1);
    end_set(w);
    for (size_t i = 0; i < 2; i++) {
        begin(w, 22);
        text(w, 1, NULL, i ? "node.kubernetes.io/unreachable" : "node.kubernetes.io/not-ready");
        text(w, 2, NULL, "Exists");
        text(w, 4, NULL, "NoExecute");
        integer(w, 5, NULL, 300);
        end(w);
    }
    integer(w, 30, "enableServiceLinks", 1);
    text(w, 31, NULL, "PreemptLowerPriority");
    end_managed(w);
}

/* ---- the status ---- */

static void write_container_status(pod_writer_t *w, size_t container)
{
    bool is_init = container == CONTAINERS - 1;
    const char *image = w->images[container].text;
    begin(w, is_init ? 10 : 8);
    text(w, 1, NULL, CONTAINER_NAMES[container]);
    begin(w, 2);
    begin(w, is_init ? 3 : 2);
    if (is_init) {
        text(w, 3, NULL, "Completed");
    }
    timestamp(w, is_init ? 6 : 1, NULL, POD_HOLE_CHANGED);
    end(w);
    end(w);
    integer(w, 4, NULL, 1);
    integer(w, 5, NULL, 0);
    text(w, 6, NULL, image);
    pod_text_t digest = random_text(w, POD_HEX_ALPHABET, 64);
    text(w, 7, NULL, format("%.*s@sha256:%s", (int)strcspn(image, ":"), image, digest.text).text);
    text(w, 8, NULL, format("containerd://%s", hole(POD_HOLE_CONTAINER_ID).text).text);
    for (size_t i = 0; i < VOLUMES; i++) {
        if (has_mount(container, i)) {
            begin(w, 12);
            text(w, 1, NULL, MOUNTS[i].name);
            text(w, 2, NULL, MOUNTS[i].path);
            end(w);
        }
    }
    write_token_mount(w, 12, true);
    end(w);
}

static void write_status(pod_writer_t *w)
{
    pod_text_t host_ip = format("10.0.%s", hole(POD_HOLE_HOST_IP).text);
    pod_text_t pod_ip = format("10.244.%s", hole(POD_HOLE_POD_IP).text);
    begin_managed(w, 3, "status");
    text(w, 1, "phase", "Running");
    begin_set(w, "conditions");
    for (size_t i = 0; i < COUNT(CONDITIONS); i++) {
        begin_item(w, 2, "type", CONDITIONS[i]);
        text(w, 1, "type", CONDITIONS[i]);
        text(w, 2, "status", "True");
        text(w, 3, "lastProbeTime", "");
        timestamp(w, 4, "lastTransitionTime", POD_HOLE_CHANGED);
        end_managed(w);
    }
    end_set(w);
    text(w, 5, "hostIP", host_ip.text);
    text(w, 6, "podIP", pod_ip.text);
    timestamp(w, 7, "startTime", POD_HOLE_CREATED);
    for (size_t i = 0; i < CONTAINERS; i++) {
        write_container_status(w, i);
    }
    manage(w, "containerStatuses");
    manage(w, "initContainerStatuses");
    text(w, 9, NULL, "Burstable");
    begin_set(w, "podIPs");
    begin_item(w, 12, "ip", pod_ip.text);
    text(w, 1, "ip", pod_ip.text);
    end_managed(w);
    end_set(w);
    wrapped(w, 16, "hostIPs", host_ip.text);
    end_managed(w);
}

/* ---- the metadata ---- */

static void write_labels_and_annotations(pod_writer_t *w)
{
    begin_set(w, "labels");
    map_entry(w, 11, "app.kubernetes.io/managed-by", "Helm");
    map_entry(w, 11, "app.kubernetes.io/name", w->app.text);
    map_entry(w, 11, "app.kubernetes.io/part-of", w->domain);
    map_entry(w, 11, "app.kubernetes.io/version", strchr(w->images[0].text, ':') + 1);
    map_entry(w, 11, "pod-template-hash", w->hash.text);
    map_entry(w, 11, "topology.kubernetes.io/zone", "eu-west-1b");
    end_set(w);
    begin_set(w, "annotations");
    map_entry(w, 12, "checksum/config", random_text(w, POD_HEX_ALPHABET, 64).text);
    map_entry(w, 12, "checksum/secrets", random_text(w, POD_HEX_ALPHABET, 64).text);
    map_entry(w, 12, "cluster-autoscaler.kubernetes.io/safe-to-evict", "true");
    map_entry(w, 12, "cni.projectcalico.org/containerID", hole(POD_HOLE_CONTAINER_ID).text);
    map_entry(w, 12, "example.com/git-commit", random_text(w, POD_HEX_ALPHABET, 40).text);
    map_entry(w, 12, "example.com/pipeline-run", random_uid(w).text);
    map_entry(w, 12, "prometheus.io/port", "9102");
    map_entry(w, 12, "prometheus.io/scrape", "true");
    end_set(w);
}

/* Turns what has been collected for managedFields into an entry. */
static void write_manager(pod_writer_t *w, const char *manager, const char *subresource)
{
    end_set(w);
    w->managed.data[w->managed.len - 1] = 0;
    begin(w, 17);
    text(w, 1, NULL, manager);
    text(w, 2, NULL, "Update");
    text(w, 3, NULL, "v1");
    timestamp(w, 4, NULL, *subresource ? POD_HOLE_CHANGED : POD_HOLE_CREATED);
    text(w, 6, NULL, "FieldsV1");
    wrapped(w, 7, NULL, (const char *)w->managed.data);
    text(w, 8, NULL, subresource);
    end(w);
    buf_clear(&w->managed);
}

/* Calls `write`, and moves the fields that it adds to the current message to `later`. */
static void write_ahead(pod_writer_t *w, void (*write)(pod_writer_t *), buf_t *later)
{
    buf_t *message = &w->levels[w->depth];
    size_t len = message->len;
    write(w);
    buf_append(later, message->data + len, message->len - len);
    message->len = len;
}

static void write_pod(pod_writer_t *w)
{
    buf_t spec_and_status = {0};
    pod_text_t replica_set = format("%s-%s", w->app.text, w->hash.text);
    begin(w, 1);
    buf_byte(&w->managed, '{');
    begin_set(w, "metadata");
    text(w, 1, NULL, format("%s-%s", replica_set.text, hole(POD_HOLE_NAME).text).text);
    text(w, 2, "generateName", format("%s-", replica_set.text).text);
    text(w, 3, NULL, w->namespace.text);
    text(w, 5, NULL, hole(POD_HOLE_UID).text);
    timestamp(w, 8, NULL, POD_HOLE_CREATED);
    write_labels_and_annotations(w);
    begin_set(w, "ownerReferences");
    begin_item(w, 13, "uid", w->owner.text);
    text(w, 1, NULL, "ReplicaSet");
    text(w, 3, NULL, replica_set.text);
    text(w, 4, NULL, w->owner.text);
    text(w, 5, NULL, "apps/v1");
    integer(w, 6, NULL, 1);
    end_managed(w);
    end_set(w);
    end_set(w);
    write_ahead(w, write_spec, &spec_and_status);
    write_manager(w, "kube-controller-manager", "");
    buf_byte(&w->managed, '{');
    write_ahead(w, write_status, &spec_and_status);
    write_manager(w, "kubelet", "status");
    end(w);
    buf_append(&w->levels[w->depth], spec_and_status.data, spec_and_status.len);
    buf_deinit(&spec_and_status);
}

static void write_template(uint64_t seed, size_t settings, buf_t *key_prefix, buf_t *value)
{
    pod_writer_t writer = {.prng = {seed}, .settings = settings};
    pod_writer_t *w = &writer;
    w->domain = PICK(w, DOMAINS);
    w->app = format("%s-%s", w->domain, PICK(w, ROLES));
    w->namespace = format("%s-production", w->domain);
    w->hash = random_text(w, POD_NAME_ALPHABET, 10);
    w->owner = random_uid(w);
    for (size_t i = 0; i < CONTAINERS; i++) {
        unsigned version = (unsigned)prng_below(&w->prng, 4000);
        w->images[i] = format("registry.example.com/%s/%s:v%u.%u.%u", i ? "platform" : w->domain,
                              i ? CONTAINER_NAMES[i] : w->app.text, version / 1000,
                              version / 10 % 100, version % 10);
    }
    buf_append(&w->levels[0], "k8s", sizeof "k8s");
    begin(w, 1);
    text(w, 1, NULL, "v1");
    text(w, 2, NULL, "Pod");
    end(w);
    begin(w, 2);
    write_pod(w);
    end(w);
    text(w, 3, NULL, "");
    text(w, 4, NULL, "");
    buf_clear(key_prefix);
    buf_printf(key_prefix, LOAD_POD_PREFIX "%s/%s-%s-", w->namespace.text, w->app.text,
               w->hash.text);
    buf_clear(value);
    buf_append(value, w->levels[0].data, w->levels[0].len);
    for (size_t i = 0; i < DEPTH_MAX; i++) {
        buf_deinit(&w->levels[i]);
    }
    buf_deinit(&w->managed);
}

void pod_template_write(uint64_t seed, buf_t *key_prefix, buf_t *value)
{
    size_t settings = 24;
    do {
        write_template(seed, settings++, key_prefix, value);
    } while (value->len < POD_BYTES);
}
