#include "server/options/cgroup.h"

#include <stdlib.h>

#include "base/xalloc.h"

/* Returns the limit that a group's directory sets, or UINT64_MAX. */
typedef uint64_t (*cgroup_reader_t)(options_read_t read_file, const char *directory, bool is_v2);

static char *read_text(options_read_t read_file, const char *directory, const char *name)
{
    buf_t content = {0};
    char *path = xasprintf("%s/%s", directory, name);
    free(read_file(path, &content));
    free(path);
    return buf_take_text(&content);
}

/* Reads the number at `position` in a file of space-separated fields. Returns UINT64_MAX for "max", -1 or any error. */
static uint64_t read_number(options_read_t read_file, const char *directory, const char *name,
                            unsigned position)
{
    char *text = read_text(read_file, directory, name);
    char *field = text;
    for (; position > 0; position--) {
        field += strcspn(field, " ");
        field += *field == ' ';
    }
    char *end = field;
    uint64_t number = field[0] >= '1' && field[0] <= '9' ? strtoull(field, &end, 10) : 0;
    bool is_number = end > field && (*end == '\n' || *end == ' ' || *end == '\0');
    free(text);
    return is_number ? number : UINT64_MAX;
}

static uint64_t read_memory(options_read_t read_file, const char *directory, bool is_v2)
{
    if (!is_v2) {
        return read_number(read_file, directory, "memory.limit_in_bytes", 0);
    }
    /* Above memory.high, the kernel throttles the process so much that it would miss its heartbeats. */
    uint64_t high = read_number(read_file, directory, "memory.high", 0);
    uint64_t max = read_number(read_file, directory, "memory.max", 0);
    return high < max ? high : max;
}

static uint64_t read_sockets(options_read_t read_file, const char *directory, bool is_v2)
{
    static const char name[] = "\nsock ";
    char *text = is_v2 ? read_text(read_file, directory, "memory.stat") : xstrdup("");
    const char *line = strstr(text, name);
    uint64_t bytes = line ? strtoull(line + strlen(name), NULL, 10) : UINT64_MAX;
    free(text);
    return bytes;
}

static uint64_t read_cores(options_read_t read_file, const char *directory, bool is_v2)
{
    uint64_t quota_us =
        read_number(read_file, directory, is_v2 ? "cpu.max" : "cpu.cfs_quota_us", 0);
    uint64_t period_us =
        read_number(read_file, directory, is_v2 ? "cpu.max" : "cpu.cfs_period_us", is_v2);
    if (quota_us == UINT64_MAX || period_us == UINT64_MAX) {
        return UINT64_MAX;
    }
    return quota_us / period_us + (quota_us % period_us != 0);
}

static bool lists_controller(const char *list, const char *controller)
{
    for (size_t len = 0; *list; list += len + (list[len] == ',')) {
        len = strcspn(list, ",");
        if (slice_equal(slice(list, len), slice_str(controller))) {
            return true;
        }
    }
    return false;
}

/* A line of /proc/self/cgroup is "id:controllers:path"; cgroup v2 names no controllers. This walks from the group to
 * the root, and truncates the line in place. In a container, the group's own directory may be mounted as the root. */
static uint64_t limit_of_line(options_read_t read_file, char *line, const char *controller,
                              cgroup_reader_t reader)
{
    char *controllers = strchr(line, ':');
    char *group = controllers ? strchr(++controllers, ':') : NULL;
    if (!group) {
        return UINT64_MAX;
    }
    *group++ = '\0';
    bool is_v2 = controllers[0] == '\0';
    if (!is_v2 && !lists_controller(controllers, controller)) {
        return UINT64_MAX;
    }
    uint64_t lowest = UINT64_MAX;
    for (char *end = group + strlen(group); end; end = strrchr(group, '/')) {
        *end = '\0';
        char *directory =
            xasprintf("/sys/fs/cgroup%s%s%s", is_v2 ? "" : "/", is_v2 ? "" : controller, group);
        uint64_t limit = reader(read_file, directory, is_v2);
        lowest = limit < lowest ? limit : lowest;
        free(directory);
    }
    return lowest;
}

static uint64_t lowest_limit(options_read_t read_file, const char *controller,
                             cgroup_reader_t reader)
{
    buf_t content = {0};
    free(read_file("/proc/self/cgroup", &content));
    char *text = buf_take_text(&content);
    uint64_t lowest = UINT64_MAX;
    char *rest = NULL;
    for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        uint64_t limit = limit_of_line(read_file, line, controller, reader);
        lowest = limit < lowest ? limit : lowest;
    }
    free(text);
    return lowest;
}

uint64_t cgroup_memory_bytes(options_read_t read_file)
{
    return lowest_limit(read_file, "memory", read_memory);
}

/* A group's use includes that of its children, so the lowest is that of the process's own group. */
uint64_t cgroup_socket_bytes(options_read_t read_file)
{
    uint64_t bytes = lowest_limit(read_file, "memory", read_sockets);
    return bytes == UINT64_MAX ? 0 : bytes;
}

uint64_t cgroup_cpu_cores(options_read_t read_file)
{
    return lowest_limit(read_file, "cpu", read_cores);
}
