#include "server/joining/own_address_shell.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "actors/support/curve/keys_dir_shell.h"
#include "actors/support/peer/peer_join_shell.h"
#include "actors/support/peer/reach_shell.h"
#include "base/time/clock_shell.h"
#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/join_messages.h"
#include "net/local_address_shell.h"
#include "net/resolver_shell.h"
#include "net/tls/tls_files_shell.h"
#include "server/joining/joiner_shell.h"
#include "server/joining/own_address.h"
#include "server/joining/own_name.h"

enum {
    RETRY_MS = 500,
    ASK_US = 1000000,
    /* The DNS record of a new pod appears within seconds. An IP address works too, so the wait for it is short. */
    OWN_NAME_TIMEOUTS = 10,
    LOG_PAUSE_US = 2000000, /* doubles after each line */
    LOG_PAUSE_MAX_US = 600000000
};

static bool is_local(void *context, const struct in6_addr *address)
{
    (void)context;
    return local_address_is_own(address);
}

static bool is_on_link(void *context, const struct in6_addr *address)
{
    (void)context;
    return local_address_is_on_link(address);
}

static bool find_source(void *context, const struct in6_addr *target, struct in6_addr *source)
{
    (void)context;
    return target ? local_address_toward(target, source) : local_address_find_only(source);
}

static bool is_certified(void *context, const char *path, const char *host)
{
    (void)context;
    return tls_files_matches_host(path, host);
}

static bool is_reachable(void *context, const char *url, const char *address)
{
    (void)context;
    reach_t attempt = {.url = url, .address = address};
    reach_try(&attempt, 1, ASK_US);
    bool is_connected = !attempt.why;
    free(attempt.why);
    return is_connected;
}

/* Errors do not matter here: curve_start has read the same file, and a key need not have URLs. */
static void read_key_urls(const char *path, urls_t *urls)
{
    curve_certificate_t key;
    unsigned mode = 0;
    char *error = keys_dir_read_certificate(path, &key, &mode);
    free(error ? error : urls_parse(urls, key.peer_urls));
    curve_certificate_deinit(&key);
}

static own_facts_t machine_facts(const options_t *options)
{
    own_facts_t facts = {.is_local = is_local,
                         .is_on_link = is_on_link,
                         .find_source = find_source,
                         .is_certified = is_certified};
    if (options->peer_curve_secret_key) {
        read_key_urls(options->peer_curve_secret_key, &facts.key_urls);
    }
    return facts;
}

static void read_own_entry(const own_address_cfg_t *cfg, own_facts_t *facts)
{
    Quoral__Configuration *known = join_configuration_decode(cfg->configuration);
    for (size_t i = 0; known && i < known->n_members; i++) {
        const Quoral__ConfigurationMember *member = known->members[i];
        if (member->id == cfg->member_id) {
            facts->was_founder = member->is_founder;
            free(urls_parse_each(&facts->last_urls, (const char *const *)member->peer_urls,
                                 member->n_peer_urls));
        }
    }
    quoral__configuration__free_unpacked(known, NULL);
}

static bool is_cluster_running(const own_address_cfg_t *cfg, const options_t *options,
                               const own_address_t *own)
{
    const urls_t *founders = options->join.expected ? &own->other_hosts : &options->join.founders;
    if (founders->count == 0) {
        return false;
    }
    const char *urls[LIMIT_MEMBERS];
    for (size_t i = 0; i < founders->count; i++) {
        urls[i] = founders->items[i].text;
    }
    const join_question_t question = {.urls = urls,
                                      .count = founders->count,
                                      .curve = cfg->curve,
                                      .relay = cfg->relay,
                                      .timeout_us = ASK_US,
                                      .is_hasty = true};
    join_answer_t answer = {0};
    char *error = peer_join_ask(&question, &answer);
    bool is_running = !error;
    free(error);
    join_answer_deinit(&answer);
    return is_running;
}

/* Only founding needs every founder to know that it is one. So a founder whose name has gone from DNS does not keep
 * other members from joining a running cluster. */
static bool is_worth_waiting(const own_address_cfg_t *cfg, const options_t *options,
                             const own_address_t *own, uint64_t waited_us)
{
    switch (own->certainty) {
    case OWN_CERTAIN: return false;
    case OWN_MAY_HAVE_NAME: return waited_us / 1000 / OWN_NAME_TIMEOUTS < options->election_ms;
    case OWN_MAY_BE_FOUNDER: return !is_cluster_running(cfg, options, own);
    case OWN_UNKNOWN: break;
    }
    return true;
}

static char *find_once(const options_t *options, own_facts_t *facts, own_address_t *own)
{
    resolver_t *resolver = resolver_new(NULL, NULL);
    facts->names = resolver_names(resolver);
    own_address_deinit(own);
    char *error = own_address_find(options, facts, own);
    resolver_destroy(&resolver);
    return error;
}

static char *find_patiently(const own_address_cfg_t *cfg, const options_t *options,
                            own_facts_t *facts, own_address_t *own)
{
    uint64_t started_us = clock_monotonic_us();
    uint64_t unknown_us = 0; /* the part of the wait in which no founder was known */
    uint64_t log_due_us = 0;
    uint64_t pause_us = LOG_PAUSE_US;
    for (;;) {
        char *error = find_once(options, facts, own);
        uint64_t waited_us = clock_monotonic_us() - started_us;
        unknown_us = own->certainty == OWN_UNKNOWN ? waited_us : unknown_us;
        if (error || facts->last_urls.count > 0 ||
            !is_worth_waiting(cfg, options, own, waited_us - unknown_us)) {
            return error;
        }
        if (cfg->timeout_us > 0 && waited_us >= cfg->timeout_us) {
            return own->certainty == OWN_UNKNOWN ? xstrdup(own->doubt) : NULL;
        }
        if (waited_us >= log_due_us) {
            joiner_shell_log_wait(cfg->log, own->doubt, NULL);
            log_due_us = waited_us + pause_us;
            pause_us = earlier(2 * pause_us, LOG_PAUSE_MAX_US);
        }
        (void)poll(NULL, 0, RETRY_MS);
    }
}

static void log_result(log_t *log, const own_address_t *own)
{
    char *peer = urls_text(&own->peer_urls);
    char *client = urls_text(&own->client_urls);
    log_write(log, LEVEL_INFO, LOG_HERE, "found this member's addresses",
              LOG_FIELDS(log_text("initial-advertise-peer-urls", peer),
                         log_text("advertise-client-urls", client),
                         log_bool("founder", own->is_founder)));
    free(client);
    free(peer);
}

char *own_address_apply(const own_address_cfg_t *cfg, options_t *options)
{
    own_facts_t facts = machine_facts(options);
    facts.nat_url = cfg->nat_url;
    read_own_entry(cfg, &facts);
    own_address_t own = {0};
    char *error = find_patiently(cfg, options, &facts, &own);
    if (!error) {
        options->join.is_founder = own.is_founder;
        urls_deinit(&options->join.other_hosts);
        urls_copy(&options->join.other_hosts, &own.other_hosts);
        options_set_advertised(options, &own.peer_urls, &own.client_urls);
        if (cfg->nat_urls) {
            urls_copy(cfg->nat_urls, &own.nat_urls);
        }
        log_result(cfg->log, &own);
    }
    own_address_deinit(&own);
    urls_deinit(&facts.key_urls);
    urls_deinit(&facts.last_urls);
    return error;
}

/* Docker and Podman create these files, and use the short ID as the default host name. */
static bool is_container_id(const char *name)
{
    enum { DIGITS = 12 };
    return strlen(name) == DIGITS && strspn(name, "0123456789abcdef") == DIGITS &&
           (access("/.dockerenv", F_OK) == 0 || access("/run/.containerenv", F_OK) == 0);
}

void own_address_name_container(options_t *options)
{
    if (options->join.founders.count == 0 || strcmp(options->name, options->host_name) != 0 ||
        !is_container_id(options->name)) {
        return;
    }
    resolver_t *resolver = resolver_new(NULL, NULL);
    const own_facts_t facts = {.names = resolver_names(resolver), .is_local = is_local};
    const char *name = own_name_find(options, &facts);
    if (name) {
        free(options->name);
        options->name = xstrdup(name);
    }
    resolver_destroy(&resolver);
}

char *own_address_check_founder(const options_t *options)
{
    resolver_t *resolver = resolver_new(NULL, NULL);
    const own_facts_t facts = {
        .names = resolver_names(resolver), .is_local = is_local, .is_reachable = is_reachable};
    char *obstacle = own_address_check_unique(options, &facts);
    resolver_destroy(&resolver);
    return obstacle;
}

bool own_address_may_be_founder(const options_t *options)
{
    own_facts_t facts = machine_facts(options);
    own_address_t own = {0};
    char *error = find_once(options, &facts, &own); /* the member reports it when it starts */
    bool may_be =
        error || own.is_founder || own.nat_urls.count > 0 || own.certainty >= OWN_MAY_BE_FOUNDER;
    free(error);
    own_address_deinit(&own);
    urls_deinit(&facts.key_urls);
    return may_be && !options->join.never_votes;
}
