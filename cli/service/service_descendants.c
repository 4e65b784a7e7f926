#include "cli/service/service_descendants.h"

#include <dirent.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/cli.h"

enum {
    KILL_AFTER_MS = 30000,
    GIVE_UP_MS = KILL_AFTER_MS + 5000, /* a process may be another user's, or hang in the kernel */
    SCAN_MS = 200,                     /* only a direct child's exit raises SIGCHLD */
    STAT_BYTES = 1024,
};

typedef struct process_entry {
    pid_t pid, parent, session;
    long long start_ticks; /* distinguishes processes that had the same pid */
} process_entry_t;

static void add(process_list_t *list, process_entry_t process)
{
    list->items = xgrow(list->items, &list->capacity, list->n + 1, sizeof process);
    list->items[list->n++] = process;
}

static bool contains(const process_list_t *list, process_entry_t process)
{
    for (size_t i = 0; i < list->n; i++) {
        if (list->items[i].pid == process.pid &&
            list->items[i].start_ticks == process.start_ticks) {
            return true;
        }
    }
    return false;
}

/* ---- /proc ---- */

/* Returns false if the process has exited. The fields are numbered as in proc_pid_stat(5). */
static bool read_process(const char *name, process_entry_t *process)
{
    enum { PARENT = 4, SESSION = 6, THREADS = 20, START = 22 };
    char text[STAT_BYTES];
    (void)snprintf(text, sizeof text, "/proc/%s/stat", name);
    FILE *file = fopen(text, "re");
    if (!file) {
        return false;
    }
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    (void)fclose(file);
    char *rest = strrchr(text, ')'); /* the command's name can contain any character */
    if (!rest || strlen(rest) < strlen(") Z")) {
        return false;
    }
    rest += strlen(") ");
    bool is_zombie = *rest++ == 'Z';
    long long fields[START + 1];
    for (size_t i = PARENT; i <= START; i++) {
        fields[i] = strtoll(rest, &rest, 10);
    }
    *process = (process_entry_t){.pid = (pid_t)strtol(text, NULL, 10),
                                 .parent = (pid_t)fields[PARENT],
                                 .session = (pid_t)fields[SESSION],
                                 .start_ticks = fields[START]};
    return !is_zombie || fields[THREADS] > 1; /* the other threads keep its sockets open */
}

/* Finds nothing if /proc is from another PID namespace, whose numbers would name unrelated processes. */
static process_list_t list_all(void)
{
    process_list_t all = {0};
    process_entry_t process;
    DIR *proc = read_process("self", &process) && process.pid == getpid() ? opendir("/proc") : NULL;
    if (!proc) {
        return all;
    }
    for (const struct dirent *entry; (entry = readdir(proc));) {
        if (strtol(entry->d_name, NULL, 10) > 0 && read_process(entry->d_name, &process)) {
            add(&all, process);
        }
    }
    closedir(proc);
    return all;
}

/* Lists parents before their children. Omits the `excluded` processes and their descendants. */
static process_list_t list_descendants(const process_list_t *excluded)
{
    process_list_t all = list_all();
    process_list_t found = {0};
    for (size_t next = 0; next <= found.n && next < all.n; next++) {
        pid_t parent = next == 0 ? getpid() : found.items[next - 1].pid;
        for (size_t i = 0; i < all.n; i++) {
            if (all.items[i].parent == parent && !contains(excluded, all.items[i])) {
                add(&found, all.items[i]);
            }
        }
    }
    free(all.items);
    return found;
}

/* ---- the owner's side ---- */

void service_descendants_init(service_descendants_t *self)
{
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    self->inherited = list_descendants(&(process_list_t){0});
}

void service_descendants_deinit(service_descendants_t *self)
{
    free(self->inherited.items);
    *self = (service_descendants_t){0};
}

void service_descendants_reap(pid_t program, pid_t health_check)
{
    for (;;) {
        siginfo_t child = {0};
        if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) != 0 || child.si_pid == 0 ||
            child.si_pid == program || child.si_pid == health_check) {
            return;
        }
        (void)waitpid(child.si_pid, NULL, WNOHANG);
    }
}

/* Sends `number` to the program's descendants, and returns how many there are. With 0, only new orphans get a signal,
 * SIGTERM: a process that still has its parent may be part of that parent's shutdown. */
static size_t signal_descendants(const service_descendants_t *self, pid_t program, int number,
                                 process_list_t *signaled)
{
    process_list_t found = list_descendants(&self->inherited);
    size_t count = 0;
    for (size_t i = 0; i < found.n; i++) {
        process_entry_t process = found.items[i];
        /* Under setsid(1), the program has led a session of its own. */
        if (process.session != getsid(0) && process.session != program) {
            continue;
        }
        count++;
        if (number || (process.parent == getpid() && !contains(signaled, process))) {
            (void)kill(process.pid, number ? number : SIGTERM);
            add(signaled, process);
        }
    }
    free(found.items);
    return count;
}

void service_descendants_stop(const service_descendants_t *self, pid_t program,
                              const sigset_t *signals, FILE *warnings)
{
    process_list_t signaled = {0};
    int64_t start_ms = cli_now_ms();
    int number = SIGTERM;
    while (signal_descendants(self, program, number, &signaled) > 0 &&
           cli_now_ms() - start_ms < GIVE_UP_MS) {
        int received =
            sigtimedwait(signals, NULL, &(struct timespec){.tv_nsec = (long)SCAN_MS * NS_PER_MS});
        service_descendants_reap(0, 0);
        if (cli_now_ms() - start_ms < KILL_AFTER_MS) {
            number = received == SIGTERM || received == SIGINT ? received : 0;
        } else if (number != SIGKILL) {
            number = SIGKILL;
            (void)fprintf(warnings,
                          "Warning: killing the program's child processes, which still run %d s "
                          "after SIGTERM\n",
                          (int)(KILL_AFTER_MS / MS_PER_S));
        }
    }
    service_descendants_reap(0, 0);
    free(signaled.items);
}
