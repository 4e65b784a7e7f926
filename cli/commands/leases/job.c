#include "cli/commands/leases/job.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

void job_init(job_t *self)
{
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    *self = (job_t){.session = getsid(0)};
    /* Usually there are no children, which saves reading all of /proc. */
    if (waitid(P_ALL, 0, &(siginfo_t){0}, WEXITED | WNOHANG | WNOWAIT) == 0) {
        self->inherited = process_list_descendants(&(process_list_t){0});
    }
}

void job_deinit(job_t *self)
{
    free(self->inherited.items);
    free(self->members.items);
}

static bool has_parent_in(const process_list_t *list, process_entry_t process)
{
    for (size_t i = 0; i < list->n; i++) {
        if (list->items[i].pid == process.parent) {
            return true;
        }
    }
    return false;
}

static void find_members(job_t *self)
{
    process_list_t found = process_list_descendants(&self->inherited);
    process_list_t members = {0};
    for (size_t i = 0; i < found.n; i++) {
        process_entry_t process = found.items[i];
        /* Under setsid(1), the command leads a session of its own. */
        if (process.session == self->session || process.session == self->command ||
            has_parent_in(&members, process) || process_list_contains(&self->members, process)) {
            process_list_add(&members, process);
        }
    }
    free(found.items);
    free(self->members.items);
    self->members = members;
}

bool job_signal(job_t *self, int number)
{
    find_members(self);
    for (size_t i = 0; number != 0 && i < self->members.n; i++) {
        (void)kill(self->members.items[i].pid, number);
        (void)kill(self->members.items[i].pid, SIGCONT);
    }
    return self->members.n > 0;
}
