#include "cli/process_list.h"

#include <dirent.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/file_shell.h"
#include "base/xalloc.h"
#include "messages/limits.h"

void process_list_add(process_list_t *list, process_entry_t process)
{
    list->items = xgrow(list->items, &list->capacity, list->n + 1, sizeof process);
    list->items[list->n++] = process;
}

bool process_list_contains(const process_list_t *list, process_entry_t process)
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
static bool parse_process(const char *text, process_entry_t *process)
{
    enum { PARENT = 4, SESSION = 6, THREADS = 20, START = 22 };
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

static bool read_process(const char *name, process_entry_t *process)
{
    char *path = xasprintf("/proc/%s/stat", name);
    buf_t text = {0};
    bool is_running = file_read(path, LIMIT_PROC_FILE_BYTES, 0, &text).failure == FILE_OK &&
                      parse_process((const char *)text.data, process);
    buf_deinit(&text);
    free(path);
    return is_running;
}

bool process_list_is_available(void)
{
    process_entry_t self;
    return read_process("self", &self) && self.pid == getpid();
}

static process_list_t list_all(void)
{
    process_list_t all = {0};
    process_entry_t process;
    DIR *proc = process_list_is_available() ? opendir("/proc") : NULL;
    if (!proc) {
        return all;
    }
    for (const struct dirent *entry; (entry = readdir(proc));) {
        if (strtol(entry->d_name, NULL, 10) > 0 && read_process(entry->d_name, &process)) {
            process_list_add(&all, process);
        }
    }
    closedir(proc);
    return all;
}

process_list_t process_list_descendants(const process_list_t *excluded)
{
    process_list_t all = list_all();
    process_list_t found = {0};
    for (size_t next = 0; next <= found.n && next < all.n; next++) {
        pid_t parent = next == 0 ? getpid() : found.items[next - 1].pid;
        for (size_t i = 0; i < all.n; i++) {
            if (all.items[i].parent == parent && !process_list_contains(excluded, all.items[i])) {
                process_list_add(&found, all.items[i]);
            }
        }
    }
    free(all.items);
    return found;
}
