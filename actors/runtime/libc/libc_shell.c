#include "actors/runtime/libc/libc_shell.h"

#include <string.h>
#include <zmq.h>

#include "actors/runtime/libc/poll_shell.h"
#include "actors/runtime/libc/process_id_shell.h"
#include "actors/runtime/libc/zmq_probe_shell.h"
#include "base/xalloc.h"

static char *unsupported_libzmq(const char *problem)
{
    int major = 0;
    int minor = 0;
    int patch = 0;
    zmq_version(&major, &minor, &patch);
    return xasprintf("this build of libzmq %d.%d.%d is not supported: %s; install a standard "
                     "build, such as your "
                     "distribution's",
                     major, minor, patch, problem);
}

static char *check_requirements(const libc_cfg_t *cfg, const zmq_probe_t *probe)
{
    if (probe
            ->accept_error) { /* a sandbox may forbid Unix sockets, which says nothing about libzmq */
        cfg->log(cfg->log_context, LEVEL_WARN,
                 "cannot check that the connection limit applies to libzmq: no local socket",
                 LOG_FIELDS(log_text("error", strerror(probe->accept_error))));
    } else if (!probe->calls_accept) {
        return unsupported_libzmq("it bypasses quorald's accept(), so connections could use up the "
                                  "file descriptors that the write-ahead log needs");
    }
    return NULL;
}

/* Returns `is_usable`, after logging the reason if it is false. */
static bool check_speedup(const libc_cfg_t *cfg, bool is_usable, const char *name,
                          const char *reason)
{
    if (!is_usable) {
        cfg->log(cfg->log_context, LEVEL_INFO, "a speed-up is switched off",
                 LOG_FIELDS(log_text("speed-up", name), log_text("reason", reason)));
    }
    return is_usable;
}

char *libc_start(const libc_cfg_t *cfg, affinity_shell_t **affinity_p)
{
    *affinity_p = NULL;
    zmq_probe_t probe = zmq_probe_run();
    char *error = check_requirements(cfg, &probe);
    if (error) {
        return error;
    }
    if (!check_speedup(cfg, !cfg->disables_speedups, "all", "--disable-speedups is set")) {
        poll_cache_enable(false);
        return NULL;
    }
    if (check_speedup(cfg, probe.calls_getpid, "getpid cache",
                      "libzmq does not call quorald's getpid()")) {
        process_id_cache();
    }
    poll_cache_enable(check_speedup(cfg, probe.obeys_cache, "poll cache",
                                    "libzmq does not call quorald's poll() as expected"));
    *affinity_p = affinity_shell_new();
    check_speedup(cfg, *affinity_p != NULL, "thread placement",
                  "sched_setaffinity() is refused, or /proc has no scheduler statistics");
    return NULL;
}
