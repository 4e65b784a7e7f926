#include "server/joining/registration_shell.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/threads/thread_shell.h"
#include "base/xalloc.h"
#include "messages/raft_log/configuration.h"
#include "server/joining/joiner_shell.h"

/* In election timeouts. */
enum {
    LEADERLESS_TIMEOUTS = 5, /* an ordinary election takes fewer */
    REFUSED_TIMEOUTS = 30    /* only an operator can remove the cause of a refusal */
};

struct join_registration {
    joiner_shell_cfg_t shell;
    joiner_cfg_t joiner;
    bytes_t *configuration; /* as it was at the start */
    const metrics_t *election;
    bool can_wait; /* for its first leader, before it registers */
    pthread_t thread;
    char *refusal; /* the last one that was logged, or NULL */
};

/* Waits for a number of consecutive election timeouts, or for as many without a leader. Returns false if the thread has
 * to stop. */
static bool wait_for_timeouts(const join_registration_t *self, unsigned count, bool is_leaderless)
{
    struct pollfd stop = {.fd = self->shell.stop_fd, .events = POLLIN};
    for (unsigned passed = 0; passed < count;) {
        if (poll(&stop, 1, (int)self->shell.options->election_ms) > 0) {
            return false;
        }
        passed = is_leaderless && metrics_get(self->election, METRIC_HAS_LEADER) ? 0 : passed + 1;
    }
    return true;
}

/* A new member's entry is up to date, and the TLS handshakes for registering would compete for CPU time with those that
 * its first leader needs. Returns false if the thread has to stop. */
static bool wait_for_first_leader(const join_registration_t *self)
{
    enum { CHECK_MS = 500 };
    struct pollfd stop = {.fd = self->shell.stop_fd, .events = POLLIN};
    uint64_t limit_ms = (uint64_t)LEADERLESS_TIMEOUTS * self->shell.options->election_ms;
    for (uint64_t ms = 0; ms < limit_ms && !metrics_get(self->election, METRIC_HAS_LEADER);
         ms += CHECK_MS) {
        if (poll(&stop, 1, CHECK_MS) > 0) {
            return false;
        }
    }
    return true;
}

static void log_outcome(join_registration_t *self, const joiner_action_t *action)
{
    bool is_refused = action->kind == JOINER_FAIL;
    if (!is_refused) {
        log_write(self->shell.log, LEVEL_INFO, LOG_HERE, "registered with the cluster", NULL);
        if (action->text) {
            log_write(self->shell.log, LEVEL_WARN, LOG_HERE, action->text, NULL);
        }
    } else if (!self->refusal || strcmp(self->refusal, action->text) != 0) {
        log_write(self->shell.log, LEVEL_WARN, LOG_HERE, "cannot register with the cluster",
                  LOG_FIELDS(log_text("error", action->text)));
    }
    free(self->refusal);
    self->refusal = is_refused ? xstrdup(action->text) : NULL;
}

static void *run_registration(void *context)
{
    join_registration_t *self = context;
    for (bool is_running = !self->can_wait || wait_for_first_leader(self); is_running;) {
        joiner_shell_t *shell = joiner_shell_new(&self->shell, self->joiner);
        joiner_action_t action;
        is_running = joiner_shell_next(shell, &action);
        if (is_running) {
            log_outcome(self, &action);
        }
        joiner_shell_destroy(&shell);
        is_running =
            is_running && (self->refusal ? wait_for_timeouts(self, REFUSED_TIMEOUTS, false)
                                         : wait_for_timeouts(self, LEADERLESS_TIMEOUTS, true));
    }
    return NULL;
}

/* A new member can wait, unless it is a learner from `member add`, which refuses most requests until it registers. */
static bool can_wait(const wal_recovered_t *recovered, const bytes_t *configuration)
{
    if (recovered->term > 1 || recovered->base_index != 0) {
        return false;
    }
    Quoral__Configuration *members = configuration_unpack(bytes_slice(configuration));
    const Quoral__ConfigurationMember *own =
        configuration_member(members, recovered->identity.member_id);
    bool is_added_learner = own && own->learner && !own->is_managed;
    quoral__configuration__free_unpacked(members, NULL);
    return !is_added_learner;
}

char *registration_start(const node_join_cfg_t *cfg, const wal_recovered_t *recovered,
                         uint64_t incarnation, const metrics_t *election,
                         join_registration_t **self_p)
{
    int stop_fd = eventfd(0, EFD_CLOEXEC);
    if (stop_fd < 0) {
        return xasprintf("cannot start the registration thread: %s", strerror(errno));
    }
    uint64_t index = 0;
    bytes_t *configuration = bytes_ref(wal_recovered_configuration(recovered, &index));
    join_registration_t *self = xcalloc(1, sizeof *self);
    *self = (join_registration_t){.shell = {.options = cfg->options,
                                            .log = cfg->log,
                                            .curve = cfg->curve,
                                            .relay = cfg->relay,
                                            .stop_fd = stop_fd},
                                  .joiner = {.mode = JOINER_REGISTERING,
                                             .incarnation = incarnation,
                                             .cluster_id = recovered->identity.cluster_id,
                                             .member_id = recovered->identity.member_id,
                                             .configuration = bytes_slice(configuration)},
                                  .configuration = configuration,
                                  .election = election,
                                  .can_wait = can_wait(recovered, configuration)};
    self->thread = thread_start("registration", run_registration, self);
    *self_p = self;
    return NULL;
}

void registration_destroy(join_registration_t **self_p)
{
    join_registration_t *self = *self_p;
    *self_p = NULL;
    if (!self) {
        return;
    }
    eventfd_write(self->shell.stop_fd, 1);
    pthread_join(self->thread, NULL);
    close(self->shell.stop_fd);
    bytes_unref(&self->configuration);
    free(self->refusal);
    free(self);
}
