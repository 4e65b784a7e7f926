#include "server/process/node_descriptors_shell.h"

#include <fcntl.h>
#include <inttypes.h>
#include <leveldb/c.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/raft_log/configuration.h"

enum { RELAY_DESCRIPTORS = 16 }; /* descriptors used by the threads of the TLS relay */
/* For each gRPC gateway beyond the first: a socket for each direction of its edges, its mailbox, pipe and epoll. */
enum { GATEWAY_DESCRIPTORS = 24 };

/* This is global because the descriptor table is per process. */
static descriptors_cfg_t process_cfg;

/* Estimates the number of open descriptors from the lowest free one. Gaps are rare at startup. */
static size_t open_files(void)
{
    int fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        close(fd);
    }
    return fd < 0 ? 0 : (size_t)fd;
}

static size_t extra_listener_descriptors(const options_t *options)
{
    enum {
        USUAL_URLS = 4,
        PER_URL = 2
    }; /* the usual number of URLs; CURVE duplicates each socket */
    size_t urls = options->listen_client.count + options->listen_peer.count +
                  options->listen_native.count + options->listen_publish.count;
    size_t dns = options->listen_dns.count; /* each has a TCP and a UDP socket */
    return (urls > USUAL_URLS ? PER_URL * (urls - USUAL_URLS) : 0) +
           (dns > 0 ? 2 * dns + 1 + LIMIT_DNS_CONNECTIONS : 0);
}

static char *check(void)
{
    descriptors_t shares = descriptors_share(&process_cfg);
    if (process_cfg.limit >= shares.limit_min) {
        return NULL;
    }
    return xasprintf("the hard limit on open files is %" PRIu64
                     ", but a member of a cluster of %zu needs %" PRIu64
                     ": raise the limit (LimitNOFILE= in systemd, or ulimit -Hn)",
                     process_cfg.limit, process_cfg.members, shares.limit_min);
}

/* For tables that are not mapped, LevelDB 1.23 keeps up to a fifth of RLIMIT_NOFILE open. It reads the limit once, on
 * first use, and has no setting for it. So the limit is lowered to five times the store's share while LevelDB
 * initialises. */
static void limit_leveldb_files(const struct rlimit *limit)
{
    enum { PART = 5 };
    rlim_t found = (rlim_t)descriptors_share(&process_cfg).tables * PART;
    struct rlimit low = {.rlim_cur = found < limit->rlim_cur ? found : limit->rlim_cur,
                         .rlim_max = limit->rlim_max};
    if (setrlimit(RLIMIT_NOFILE, &low) == 0) {
        leveldb_env_t *env = leveldb_create_default_env(); /* a singleton that all stores use */
        leveldb_env_destroy(env);
        setrlimit(RLIMIT_NOFILE, limit);
    }
}

static void log_admission(void *context, log_level_t level, const char *text,
                          const log_field_t *fields)
{
    log_write(context, level, "admission", text, fields);
}

char *node_descriptors_begin(const options_t *options, log_t *log, metrics_t *metrics)
{
    struct rlimit limit = {.rlim_cur = 1024, .rlim_max = 1024};
    getrlimit(RLIMIT_NOFILE, &limit);
    process_cfg =
        (descriptors_cfg_t){.limit = limit.rlim_cur,
                            .members = 1,
                            .has_tls = options->peer_tls.is_on,
                            .extra = open_files() + extra_listener_descriptors(options) +
                                     (size_t)GATEWAY_DESCRIPTORS * (options->gateways - 1) +
                                     (options->peer_tls.is_on ? RELAY_DESCRIPTORS : 0)};
    char *error = check();
    if (error) {
        return error;
    }
    limit_leveldb_files(&limit);
    admission_cfg_t cfg = {
        .descriptors = process_cfg, .metrics = metrics, .log = log_admission, .log_context = log};
    admission_begin(&cfg);
    return NULL;
}

char *node_descriptors_for_members(const wal_recovered_t *log)
{
    uint64_t index = 0;
    configuration_t configuration = {0};
    const bytes_t *encoded = wal_recovered_configuration(log, &index);
    if (configuration_decode(&configuration, bytes_slice(encoded)) == 0 &&
        configuration.count > 0) {
        process_cfg.members = configuration.count;
    }
    configuration_deinit(&configuration);
    char *error = check();
    if (!error) {
        admission_set_members(process_cfg.members);
    }
    return error;
}

size_t node_descriptors_tables(void)
{
    descriptors_t shares = descriptors_share(&process_cfg);
    return descriptors_open_tables(&shares);
}

void node_descriptors_end(void)
{
    admission_end();
}
