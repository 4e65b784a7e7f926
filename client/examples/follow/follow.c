/* Keeps an up-to-date copy of all keys under a prefix, using CZMQ and no Quoral library (docs/guides/subscribe.md).
 * Keys and values must be UTF-8 text. On Debian, install libczmq-dev and libjansson-dev, then:
 *
 *     cc follow.c -o follow $(pkg-config --cflags --libs libczmq jansson)
 *     ./follow /config/ 127.0.0.1:2379
 *
 * For a cluster, list the client address of every member. */
#include <czmq.h>
#include <jansson.h>

enum { PUBLISH_PORT_OFFSET = 3, HTTP_TIMEOUT_S = 3, SILENCE_MS = 5000 };

/* The address of a member's client port. */
typedef struct {
    char host[256];
    char port[6];
} member_t;

typedef struct {
    const char *prefix;
    member_t *members;
    size_t member_count;
    zhash_t *keys;    /* the local copy */
    int64_t revision; /* the revision of the copy; 0 if the keys must be read */
} follower_t;

/* ---- reading all keys over HTTP ---- */

/* Returns a connected TCP socket, or -1. */
static int connect_to(const member_t *member)
{
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
    struct addrinfo *address = NULL;
    if (getaddrinfo(member->host, member->port, &hints, &address) != 0) {
        return -1;
    }
    int fd = socket(address->ai_family, address->ai_socktype, 0);
    if (fd >= 0) {
        struct timeval timeout = {.tv_sec = HTTP_TIMEOUT_S};
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout); /* also for connect() */
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
        if (connect(fd, address->ai_addr, address->ai_addrlen) != 0) {
            close(fd);
            fd = -1;
        }
    }
    freeaddrinfo(address);
    return fd;
}

/* Reads an HTTP/1.0 response until the server closes the connection. Returns its JSON body, or NULL unless the response
 * is complete and has status 200. */
static json_t *read_response(int fd)
{
    zchunk_t *response = zchunk_new(NULL, 0);
    char buffer[4096];
    ssize_t size = 0;
    while ((size = recv(fd, buffer, sizeof buffer, 0)) > 0) {
        zchunk_extend(response, buffer, (size_t)size);
    }
    char *text = zchunk_strdup(response);
    const char *status = strchr(text, ' ');
    const char *body = strstr(text, "\r\n\r\n");
    json_t *json = NULL;
    if (status && body && strncmp(status, " 200 ", 5) == 0) {
        json = json_loads(body, 0, NULL);
    }
    zstr_free(&text);
    zchunk_destroy(&response);
    return json;
}

/* Sends a range request to a member. Returns the response, or NULL. A real program can use libcurl for this. */
static json_t *post_range(const member_t *member, const char *body)
{
    int fd = connect_to(member);
    if (fd < 0) {
        return NULL;
    }
    char *request =
        zsys_sprintf("POST /v3/kv/range HTTP/1.0\r\nHost: %s:%s\r\nContent-Length: %zu\r\n\r\n%s",
                     member->host, member->port, strlen(body), body);
    json_t *response = NULL;
    if (send(fd, request, strlen(request), MSG_NOSIGNAL) == (ssize_t)strlen(request)) {
        response = read_response(fd);
    }
    zstr_free(&request);
    close(fd);
    return response;
}

/* Returns the JSON request for all keys under the prefix. The range ends at the prefix with its last byte incremented.
 * The API encodes keys and values in base64. */
static char *range_request(const char *prefix)
{
    size_t size = strlen(prefix);
    zarmour_t *base64 = zarmour_new();
    zchunk_t *key = zchunk_new(prefix, size);
    char *start = zarmour_encode(base64, zchunk_data(key), size);
    zchunk_data(key)[size - 1]++;
    char *end = zarmour_encode(base64, zchunk_data(key), size);
    json_t *request = json_pack("{s:s, s:s}", "key", start, "range_end", end);
    char *body = json_dumps(request, 0);
    json_decref(request);
    zstr_free(&start);
    zstr_free(&end);
    zchunk_destroy(&key);
    zarmour_destroy(&base64);
    return body;
}

/* Returns a base64 field of a JSON object as a new string. The API omits empty fields. */
static char *decode_field(const json_t *object, const char *name)
{
    const char *encoded = json_string_value(json_object_get(object, name));
    zarmour_t *base64 = zarmour_new();
    zchunk_t *bytes = zarmour_decode(base64, encoded ? encoded : "");
    char *text = zchunk_strdup(bytes);
    zchunk_destroy(&bytes);
    zarmour_destroy(&base64);
    return text;
}

/* Replaces the local copy with the keys in a range response. */
static void load(follower_t *self, const json_t *response, const char *revision)
{
    zhash_destroy(&self->keys);
    self->keys = zhash_new();
    zhash_autofree(self->keys);
    const json_t *kvs = json_object_get(response, "kvs");
    for (size_t i = 0; i < json_array_size(kvs); i++) {
        char *key = decode_field(json_array_get(kvs, i), "key");
        char *value = decode_field(json_array_get(kvs, i), "value");
        zhash_update(self->keys, key, value);
        zstr_free(&key);
        zstr_free(&value);
    }
    self->revision = strtoll(revision, NULL, 10);
}

/* Reads all keys from the first member that responds. If none does, returns false and leaves the revision at 0, so that
 * the next message triggers a retry. */
static bool read_all(follower_t *self)
{
    char *body = range_request(self->prefix);
    self->revision = 0;
    for (size_t i = 0; i < self->member_count && self->revision == 0; i++) {
        const member_t *member = &self->members[i];
        json_t *response = post_range(member, body);
        const json_t *header = json_object_get(response, "header");
        const char *revision = json_string_value(json_object_get(header, "revision"));
        if (revision) {
            load(self, response, revision);
        } else {
            fprintf(stderr, "cannot read the keys from %s:%s\n", member->host, member->port);
        }
        json_decref(response);
    }
    free(body);
    return self->revision > 0;
}

/* ---- receiving changes ---- */

/* Returns the subscription for a prefix: "K", the prefix with % and * escaped, and "*". */
static char *subscription_for(const char *prefix)
{
    zchunk_t *topic = zchunk_new("K", 1);
    for (const char *c = prefix; *c; c++) {
        if (*c == '%') {
            zchunk_extend(topic, "%25", 3);
        } else if (*c == '*') {
            zchunk_extend(topic, "%2A", 3);
        } else {
            zchunk_extend(topic, c, 1);
        }
    }
    zchunk_extend(topic, "*", 1);
    char *text = zchunk_strdup(topic);
    zchunk_destroy(&topic);
    return text;
}

/* Returns a SUB socket that is connected to all members, or NULL. ZeroMQ reconnects automatically. */
static zsock_t *subscribe(const follower_t *self)
{
    zsock_t *changes = zsock_new(ZMQ_SUB);
    /* TCP keepalive detects a host that fails without closing the connection. Set it before connecting. */
    zsock_set_tcp_keepalive(changes, 1);
    zsock_set_tcp_keepalive_idle(changes, 5);
    zsock_set_tcp_keepalive_intvl(changes, 2);
    zsock_set_tcp_keepalive_cnt(changes, 3);
    zsock_set_rcvtimeo(changes, SILENCE_MS);
    char *subscription = subscription_for(self->prefix);
    zsock_set_subscribe(changes, subscription);
    zstr_free(&subscription);
    for (size_t i = 0; i < self->member_count; i++) {
        const member_t *member = &self->members[i];
        long port = strtol(member->port, NULL, 10) + PUBLISH_PORT_OFFSET;
        if (zsock_connect(changes, "tcp://%s:%ld", member->host, port) != 0) {
            fprintf(stderr, "cannot connect to %s:%ld: %s\n", member->host, port, strerror(errno));
            zsock_destroy(&changes);
            return NULL;
        }
    }
    return changes;
}

static int64_t pop_revision(zmsg_t *message)
{
    char *text = zmsg_popstr(message);
    int64_t revision = strtoll(text, NULL, 10);
    zstr_free(&text);
    return revision;
}

/* Applies the remaining frames of a message, three for each change. Returns whether there were any. */
static bool apply_changes(follower_t *self, zmsg_t *message)
{
    bool has_changes = zmsg_size(message) >= 3;
    while (zmsg_size(message) >= 3) {
        char *kind = zmsg_popstr(message);
        char *key = zmsg_popstr(message);
        char *value = zmsg_popstr(message);
        if (streq(kind, "put")) {
            zhash_update(self->keys, key, value);
        } else {
            zhash_delete(self->keys, key);
        }
        zstr_free(&kind);
        zstr_free(&key);
        zstr_free(&value);
    }
    return has_changes;
}

/* Returns whether the message caused an update of the local copy. */
static bool handle_message(follower_t *self, zmsg_t *message)
{
    zframe_t *topic = zmsg_pop(message);
    zframe_destroy(&topic);
    if (zmsg_size(message) < 2) { /* a notice: the member explains why it sends no changes */
        char *notice = zmsg_popstr(message);
        fprintf(stderr, "%s\n", notice ? notice : "received an empty message");
        zstr_free(&notice);
        return false;
    }
    int64_t after = pop_revision(message);
    int64_t revision = pop_revision(message);
    if (after > self->revision) { /* a gap: earlier changes were missed */
        return read_all(self);
    }
    if (revision <= self->revision) { /* a duplicate, such as from another member */
        return false;
    }
    self->revision = revision;
    return apply_changes(self, message);
}

/* Prints the revision, and the keys as JSON. Replace this with your own code. */
static void print_keys(const follower_t *self)
{
    json_t *object = json_object();
    for (const char *value = zhash_first(self->keys); value; value = zhash_next(self->keys)) {
        json_object_set_new(object, zhash_cursor(self->keys), json_string(value));
    }
    printf("%" PRId64 " ", self->revision);
    json_dumpf(object, stdout, JSON_SORT_KEYS);
    printf("\n");
    fflush(stdout);
    json_decref(object);
}

/* Receives changes until SIGINT or SIGTERM, which CZMQ handles. Returns the exit code. */
static int follow(follower_t *self)
{
    zsock_t *changes = subscribe(self);
    if (!changes) {
        return 1;
    }
    self->keys = zhash_new();
    zhash_autofree(self->keys);
    while (!zsys_interrupted) {
        zmsg_t *message = zmsg_recv(changes);
        if (!message && errno == EAGAIN) {
            fprintf(stderr, "no message from any member for 5 s; the keys may be out of date\n");
        }
        if (message && handle_message(self, message)) {
            print_keys(self);
        }
        zmsg_destroy(&message);
    }
    zhash_destroy(&self->keys);
    zsock_destroy(&changes);
    return 0;
}

int main(int argc, char **argv)
{
    if (argc < 3 || argv[1][0] == '\0') {
        fprintf(stderr, "usage: %s PREFIX HOST:PORT...\n", argv[0]);
        return 2;
    }
    size_t member_count = (size_t)argc - 2;
    member_t *members = calloc(member_count, sizeof *members);
    if (!members) {
        perror("calloc");
        return 1;
    }
    for (size_t i = 0; i < member_count; i++) {
        if (sscanf(argv[i + 2], "%255[^:]:%5[0-9]", members[i].host, members[i].port) != 2) {
            fprintf(stderr, "%s is not HOST:PORT\n", argv[i + 2]);
            free(members);
            return 2;
        }
    }
    follower_t follower = {.prefix = argv[1], .members = members, .member_count = member_count};
    int exit_code = follow(&follower);
    free(members);
    return exit_code;
}
