/* The flags --join, --bootstrap-expect, --replica and --allow-open-join, and the defaults that --join changes. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/options/founders.h"
#include "server/options/options_steps.h"

bool options_is_on(const flag_set_t *flags, flag_t flag)
{
    const flag_value_t *value = &flags->values[flag];
    return flag_info(flag)->type == FLAG_TYPE_BOOL ? value->yes : value->is_set && *value->text;
}

/* Returns the first of the flags that is on, or FLAG_COUNT, which also ends the list. */
static flag_t first_on(const flag_set_t *flags, const flag_t *list)
{
    while (*list != FLAG_COUNT && !options_is_on(flags, *list)) {
        list++;
    }
    return *list;
}

/* With a configuration file, `is_set` is always true for this flag. */
bool options_has_advertised_client(const flag_set_t *flags, const options_t *self)
{
    return options_is_on(flags, FLAG_ADVERTISE_CLIENT) &&
           (!self->file || self->places[FLAG_ADVERTISE_CLIENT].key);
}

/* ---- defaults ---- */

void options_set_default(flag_set_t *flags, flag_t flag, const char *text)
{
    if (!options_is_on(flags, flag)) {
        char *error = flag_set_put(flags, flag, text);
        assert(!error);
        flags->values[flag].is_set = false;
    }
}

static const char *peer_scheme(const flag_set_t *flags)
{
    bool has_tls =
        options_is_on(flags, FLAG_LISTEN_PEER)
            ? strcasestr(flags->values[FLAG_LISTEN_PEER].text, "https://") != NULL
            : options_is_on(flags, FLAG_PEER_CERT_FILE) || options_is_on(flags, FLAG_PEER_AUTO_TLS);
    return has_tls || options_is_on(flags, FLAG_SECRET) ? "https" : "http";
}

/* Returns an error, or NULL. */
static char *default_peer_listener(flag_set_t *flags, const join_options_t *join)
{
    const urls_t *founders = &join->founders;
    const url_t *own = founders_find_name(founders, join->names, flags->values[FLAG_NAME].text);
    bool is_common = true;
    for (size_t i = 1; i < founders->count; i++) {
        is_common = is_common && strcmp(founders->items[i].port, founders->items[0].port) == 0;
    }
    const url_t *model = own ? own : is_common ? &founders->items[0] : NULL;
    if (model && strcmp(model->port, "2379") == 0 && !options_is_on(flags, FLAG_LISTEN_PEER) &&
        !options_is_on(flags, FLAG_LISTEN_CLIENT)) {
        return xasprintf("--join lists %s, but 2379 is the client port; list the founders' peer "
                         "ports, which default to %d",
                         model->text, FOUNDERS_DEFAULT_PORT);
    }
    char *url = model ? xasprintf("%s://0.0.0.0:%s", peer_scheme(flags), model->port)
                      : xasprintf("%s://0.0.0.0:%d", peer_scheme(flags), FOUNDERS_DEFAULT_PORT);
    options_set_default(flags, FLAG_LISTEN_PEER, url);
    free(url);
    return NULL;
}

/* Earlier versions read only the last --join, so a member that has data still starts if only that one is valid. */
static char *read_founders(const flag_set_t *flags, options_t *self)
{
    const flag_value_t *value = &flags->values[FLAG_JOIN];
    join_options_t *join = &self->join;
    char *list = self->secret_path ? options_with_https(value->all) : xstrdup(value->all);
    char *reason = founders_parse(list, peer_scheme(flags), &join->founders, &join->names);
    free(list);
    if (!reason) {
        return NULL;
    }
    char *error = xasprintf("--join: %s", reason);
    free(reason);
    reason = founders_parse(value->text, peer_scheme(flags), &join->founders, &join->names);
    if (reason) {
        free(reason);
        return error;
    }
    options_warn(self, FLAG_JOIN,
                 "is repeated, and its values do not form a valid list; correct them, or this "
                 "member cannot replace itself if it loses its data");
    options_refuse_new(self, error);
    return NULL;
}

static char *read_expected(const flag_set_t *flags, join_options_t *join)
{
    uint64_t expected = flags->values[FLAG_BOOTSTRAP_EXPECT].number;
    struct in6_addr address;
    if (expected > LIMIT_MEMBERS) {
        return xasprintf("--bootstrap-expect must be at most %d", LIMIT_MEMBERS);
    }
    if (join->founders.count == 1 && !*join->names[0] &&
        !host_parse_address(join->founders.items[0].host, &address)) {
        join->expected = (uint32_t)expected;
    } else if (expected != 0 && expected != join->founders.count) {
        return xasprintf(
            "--bootstrap-expect is %" PRIu64
            ", but --join lists %zu: list every founder, or one DNS name for all of them",
            expected, join->founders.count);
    }
    return NULL;
}

static char *check_without_join(const flag_set_t *flags, options_t *self)
{
    if (flags->values[FLAG_JOIN].all) {
        options_refuse_new(self, xstrdup("--join is repeated, and its last value is empty"));
    }
    flag_t flag = flags->values[FLAG_BOOTSTRAP_EXPECT].number
                      ? FLAG_BOOTSTRAP_EXPECT
                      : first_on(flags, (flag_t[]){FLAG_REPLICA, FLAG_OPEN_JOIN, FLAG_COUNT});
    return flag == FLAG_COUNT ? NULL : xasprintf("--%s requires --join", flag_info(flag)->name);
}

char *options_prepare_join(flag_set_t *flags, options_t *self)
{
    join_options_t *join = &self->join;
    if (!options_is_on(flags, FLAG_JOIN)) {
        return check_without_join(flags, self);
    }
    char *error = read_founders(flags, self);
    error = error ? error : read_expected(flags, join);
    if (error) {
        return error;
    }
    join->never_votes = options_is_on(flags, FLAG_REPLICA);
    join->is_open = options_is_on(flags, FLAG_OPEN_JOIN);
    join->advertise_client_is_given = options_has_advertised_client(flags, self);
    if (!flags->values[FLAG_NAME].is_set) {
        if (!self->host_name[0] || strcmp(self->host_name, "localhost") == 0) {
            return xstrdup("--join requires --name, because this machine has no unique host name");
        }
        options_set_default(flags, FLAG_NAME, self->host_name);
        /* A member that adopts --join, or gets a new host name, must still find its data. */
        options_set_default(flags, FLAG_DATA_DIR, "default.etcd");
    }
    error = default_peer_listener(flags, join);
    if (error) {
        return error;
    }
    if (options_is_on(flags, FLAG_CERT_FILE) || options_is_on(flags, FLAG_AUTO_TLS)) {
        options_set_default(flags, FLAG_LISTEN_CLIENT, "https://0.0.0.0:2379");
    } else if (join->is_open) {
        options_set_default(flags, FLAG_LISTEN_CLIENT, "http://0.0.0.0:2379");
    }
    return NULL;
}

/* ---- who may join ---- */

/* Any TLS or CURVE setting shows that the data is meant to be protected, which open joining would defeat. */
static char *check_open(const flag_set_t *flags)
{
    static const flag_t protections[] = {
        FLAG_PEER_CERT_FILE, FLAG_PEER_CLIENT_CERT,    FLAG_PEER_CA_FILE,     FLAG_PEER_CERT_AUTH,
        FLAG_PEER_AUTO_TLS,  FLAG_PEER_CURVE_SECRET,   FLAG_CERT_FILE,        FLAG_TRUSTED_CA_FILE,
        FLAG_AUTO_TLS,       FLAG_NATIVE_CURVE_SECRET, FLAG_CLIENT_CERT_AUTH, FLAG_COUNT};
    flag_t flag = first_on(flags, protections);
    return flag == FLAG_COUNT
               ? NULL
               : xasprintf("--allow-open-join and --%s are mutually exclusive: anyone who can "
                           "reach the peer port could join and read all data. Authenticate "
                           "members with --secret, peer TLS or peer CURVE instead",
                           flag_info(flag)->name);
}

static char *check_certificates(const options_t *self)
{
    const tls_options_t *tls = &self->peer_tls;
    if (!tls->is_on) {
        return xstrdup("--join gives new members access to all data, so they must be "
                       "authenticated: give each the same --secret (from `quoralutl init`), "
                       "set up peer TLS (--peer-cert-file) or peer CURVE "
                       "(--peer-curve-secret-key), or use --allow-open-join on a trusted network");
    }
    if (tls->is_auto) {
        return xstrdup("--join and --peer-auto-tls are mutually exclusive: self-signed "
                       "certificates cannot be verified, so anyone could join");
    }
    if (!*tls->ca) {
        return xstrdup("--join with peer TLS requires --peer-trusted-ca-file, to verify the "
                       "certificates of new members");
    }
    if (!*tls->allowed_names && !*tls->allowed_cns) {
        return xstrdup("--join with peer TLS requires --peer-cert-allowed-hostname or "
                       "--peer-cert-allowed-cn: otherwise any certificate of the CA could join, "
                       "including a client's");
    }
    for (size_t i = 0; i < self->listen_peer.count; i++) {
        const url_t *url = &self->listen_peer.items[i];
        if (!url_is_encrypted(url)) {
            return xasprintf("--join with peer TLS requires https in all of --listen-peer-urls: "
                             "anyone could join through %s",
                             url->text);
        }
    }
    return NULL;
}

/* ---- conflicts ---- */

static char *check_urls(const options_t *self)
{
    bool has_tcp = false;
    for (size_t i = 0; i < self->listen_peer.count; i++) {
        const url_t *url = &self->listen_peer.items[i];
        has_tcp |= !url_is_unix(url) && strtoul(url->port, NULL, 10) != 0;
    }
    if (!has_tcp) {
        return xstrdup("--join requires a URL with a fixed TCP port in --listen-peer-urls");
    }
    for (size_t i = 0; i < self->join.founders.count; i++) {
        const url_t *url = &self->join.founders.items[i];
        if (url_is_encrypted(url) != self->peer_tls.is_on) {
            return xasprintf("--join lists %s, but this member's peer port %s TLS", url->text,
                             self->peer_tls.is_on ? "uses" : "does not use");
        }
    }
    return NULL;
}

/* A member that adopts --join in a rolling restart may still have the flags that it was first started with. Only for a
 * member without data is it unclear which of the two applies. */
static void check_bootstrap_flags(const flag_set_t *flags, options_t *self)
{
    static const flag_t list[] = {FLAG_INITIAL_CLUSTER, FLAG_CLUSTER_STATE, FLAG_CLUSTER_TOKEN,
                                  FLAG_DISCOVERY_SRV};
    for (size_t i = 0; i < sizeof list / sizeof *list; i++) {
        if (options_is_on(flags, list[i])) {
            options_warn(self, list[i],
                         "has no effect with --join; remove it, or this member cannot replace "
                         "itself if it loses its data");
            options_refuse_new(self, xasprintf("--join and --%s are mutually exclusive for a "
                                               "member without data: remove one of them",
                                               flag_info(list[i])->name));
        }
    }
    if (options_is_on(flags, FLAG_FORCE_NEW)) {
        options_refuse_new(self, xstrdup("--force-new-cluster requires the data of a member, but "
                                         "the data directory is empty"));
    }
}

char *options_check_join(const flag_set_t *flags, options_t *self)
{
    const join_options_t *join = &self->join;
    if (join->founders.count == 0) {
        return NULL;
    }
    char *error = NULL;
    if (join->is_open) {
        error = check_open(flags);
    } else if (!self->peer_curve_secret_key && !self->secret_path) {
        error = check_certificates(self);
    }
    error = error ? error : check_urls(self);
    if (!error && !utf8_is_valid(slice_str(self->name))) {
        error = xstrdup("--join requires a --name that is valid UTF-8");
    }
    if (!error && join->never_votes && !join->expected &&
        founders_find_name(&join->founders, join->names, self->name)) {
        error = xstrdup(REPLICA_IS_FOUNDER);
    }
    self->advertise_peer_is_given = options_is_on(flags, FLAG_ADVERTISE_PEER);
    check_bootstrap_flags(flags, self);
    return error;
}
