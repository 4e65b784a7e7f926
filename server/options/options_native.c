/* The native side's addresses: tcp://host:port and ipc://path, as ZeroMQ spells them; http:// and unix:// mean
 * the same, as for peers. Each is checked by the rules for URLs and shown as ZeroMQ spells it. */
#include <stdlib.h>
#include <string.h>

#include "base/text/host_port.h"
#include "base/text/text.h"
#include "base/xalloc.h"
#include "server/options/options_steps.h"

enum { PROGRESS_MIN_US = 10000 };

static const struct {
    const char *zmq, *url;
} schemes[] = {{"tcp://", "http://"}, {"ipc://", "unix://"}};

/* One URL in ZeroMQ's spelling as one the parser knows. */
static void append_url(buf_t *out, const char *text, size_t len)
{
    while (len > 0 && *text == ' ') {
        text++;
        len--;
    }
    for (size_t i = 0; i < sizeof schemes / sizeof *schemes; i++) {
        size_t skip = strlen(schemes[i].zmq);
        if (text_starts_with(text, schemes[i].zmq)) {
            buf_text(out, schemes[i].url);
            text += skip;
            len -= skip;
        }
    }
    buf_append(out, text, len);
}

static void show_as_zmq(urls_t *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        url_t *url = &urls->items[i];
        free(url->text);
        url->text = url_is_unix(url) ? xasprintf("ipc://%s", url->host)
                                     : host_port_join("tcp", url->host, url->port);
    }
}

static char *explain(flag_t flag, char *error)
{
    char *text = xasprintf("--%s: %s (expected tcp://host:port or ipc://path)",
                           flag_info(flag)->name, error);
    free(error);
    return text;
}

static char *parse(flag_t flag, const char *text, urls_t *out)
{
    buf_t mapped = {0};
    for (const char *rest = text; *rest;) {
        size_t len = strcspn(rest, ",");
        append_url(&mapped, rest, len);
        rest += len;
        if (*rest == ',') {
            buf_byte(&mapped, ',');
            rest++;
        }
    }
    buf_byte(&mapped, '\0');
    char *error = urls_parse(out, (const char *)mapped.data);
    buf_deinit(&mapped);
    for (size_t i = 0; i < out->count && !error; i++) {
        if (url_is_encrypted(&out->items[i])) {
            error = xasprintf("%s: the ZeroMQ ports support CURVE, not TLS", out->items[i].text);
        }
    }
    show_as_zmq(out);
    for (size_t i = 0; i < out->count && !error; i++) {
        const url_t *url = &out->items[i];
        if (!url_is_unix(url) && *url->port == '\0') {
            error = xasprintf("%s has no port", url->text);
        }
    }
    return error ? explain(flag, error) : NULL;
}

/* The first client URL's host and a port above it; nothing if it has none. */
static void derive(const urls_t *client, unsigned long offset, urls_t *out)
{
    const url_t *first = client->count ? &client->items[0] : NULL;
    unsigned long port = first ? strtoul(first->port, NULL, 10) : 0;
    if (!first || url_is_unix(first) || port == 0 || port + offset > 65535) {
        return;
    }
    *out = (urls_t){.items = xcalloc(1, sizeof *out->items), .count = 1};
    out->items[0] = (url_t){.text = xstrdup(""),
                            .scheme = xstrdup("http"),
                            .host = xstrdup(first->host),
                            .port = xasprintf("%lu", port + offset)};
    show_as_zmq(out);
}

static bool has_curve(const flag_set_t *flags)
{
    return *flags->values[FLAG_NATIVE_CURVE_SECRET].text || *flags->values[FLAG_SECRET].text;
}

/* Who protects clients with TLS has not asked for ports without it. http comes before https in a list. */
static bool may_derive(const flag_set_t *flags, const urls_t *client)
{
    return client->count == 0 || !url_is_encrypted(&client->items[0]) || has_curve(flags);
}

static char *check_listen(const flag_set_t *flags, flag_t flag, unsigned long offset,
                          const urls_t *client, urls_t *out, bool *is_derived)
{
    const flag_value_t *value = &flags->values[flag];
    *is_derived = !value->is_set;
    if (!value->is_set) {
        if (may_derive(flags, client)) {
            derive(client, offset, out);
        }
        return NULL;
    }
    if (*value->text == '\0' || strcmp(value->text, "none") == 0) {
        return NULL;
    }
    char *error = parse(flag, value->text, out);
    if (error) {
        return error;
    }
    error = urls_check_bind(out);
    return error ? explain(flag, error) : NULL;
}

/* A client of a closed port sees only a refused connection, so the log has to give the reason. */
static void explain_closed(const flag_set_t *flags, flag_t flag, const char *port, options_t *self)
{
    const char *name = flag_info(flag)->name;
    char *text = NULL;
    if (flags->values[flag].is_set) {
        text = xasprintf("the ZeroMQ %s port is closed: --%s disables it", port, name);
    } else if (!may_derive(flags, &self->listen_client)) {
        text = xasprintf(
            "the ZeroMQ %s port is closed: clients use TLS, and ZeroMQ has no CURVE keys. "
            "Set --native-curve-secret-key and --native-curve-allowed-keys (`quoralutl "
            "certificates` creates both files), "
            "or open the port unencrypted with --%s",
            port, name);
    } else {
        text = xasprintf("the ZeroMQ %s port is closed: it cannot be derived from the first client "
                         "URL. Set --%s",
                         port, name);
    }
    options_note(self, LEVEL_INFO, text, NULL);
    free(text);
}

static char *check_advertise(const flag_set_t *flags, urls_t *out)
{
    const char *text = flags->values[FLAG_ADVERTISE_PUBLISH].text;
    if (*text == '\0') {
        return NULL;
    }
    char *error = parse(FLAG_ADVERTISE_PUBLISH, text, out);
    if (error) {
        return error;
    }
    error = urls_check_host(out);
    return error ? explain(FLAG_ADVERTISE_PUBLISH, error) : NULL;
}

/* Returns whether the port has moved to loopback. */
static bool confine(urls_t *derived)
{
    if (urls_are_local(derived)) {
        return false;
    }
    free(derived->items[0].host);
    derived->items[0].host = xstrdup("127.0.0.1");
    show_as_zmq(derived);
    return true;
}

/* A firewall that was written for etcd does not cover the derived ports. They therefore face the network only if a
 * setting that etcd lacks shows that the operator knows of them. */
static void confine_derived(const flag_set_t *flags, options_t *self)
{
    if (self->allows_open || has_curve(flags) || options_is_on(flags, FLAG_JOIN)) {
        return;
    }
    bool requests = self->native_is_derived && confine(&self->listen_native);
    bool events = self->publish_is_derived && !options_is_on(flags, FLAG_ADVERTISE_PUBLISH) &&
                  confine(&self->listen_publish);
    if (!requests && !events) {
        return;
    }
    char *text = xasprintf(
        "the ZeroMQ %s only on loopback, because your firewall may cover only etcd's ports. To "
        "serve other hosts without encryption, set " ALLOW_OPEN_MEMBER "=true, or %s",
        !events    ? "request port listens"
        : requests ? "ports listen"
                   : "publish port listens",
        !events    ? "--listen-native-urls"
        : requests ? "--listen-native-urls and --listen-publish-urls"
                   : "--listen-publish-urls");
    options_note(self, LEVEL_INFO, text, NULL);
    free(text);
}

char *options_check_native(const flag_set_t *flags, options_t *self)
{
    int64_t nanoseconds = flags->values[FLAG_NATIVE_PROGRESS].integer;
    if (nanoseconds < PROGRESS_MIN_US * INT64_C(1000) || nanoseconds > INT64_C(3600) * 1000000000) {
        return xstrdup("--native-progress-interval must be between 10ms and 1h");
    }
    self->native_progress_us = (uint64_t)nanoseconds / 1000;
    char *error = check_listen(flags, FLAG_LISTEN_NATIVE, REQUEST_PORT_OFFSET, &self->listen_client,
                               &self->listen_native, &self->native_is_derived);
    if (!error) {
        error = check_listen(flags, FLAG_LISTEN_PUBLISH, PUBLISH_PORT_OFFSET, &self->listen_client,
                             &self->listen_publish, &self->publish_is_derived);
    }
    if (!error && self->listen_native.count == 0) {
        explain_closed(flags, FLAG_LISTEN_NATIVE, "request", self);
    }
    if (!error && self->listen_publish.count == 0) {
        explain_closed(flags, FLAG_LISTEN_PUBLISH, "publish", self);
    }
    if (error) {
        return error;
    }
    confine_derived(flags, self);
    return check_advertise(flags, &self->advertise_publish);
}
