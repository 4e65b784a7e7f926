/* service layout: edits the setting that makes other frameworks' services visible (messages/services/layout_map.h), and
 * reads those services' keys once, for commands that need no watch. */
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/native.h"
#include "cli/print/json.h"
#include "cli/service/service.h"
#include "messages/services/layout_map.h"

static quoral_result_t *get_prefix(cli_t *cli, quoral_client_t *client, const char *prefix)
{
    return native_get(cli, client, prefix, &(quoral_get_options_t){.prefix = true});
}

static slice_t prefix_of(const quoral_kv_t *entry)
{
    return slice_skip(slice(entry->key.data, entry->key.len), strlen(LAYOUT_MAP_PREFIX));
}

static slice_t value_of(const quoral_kv_t *kv)
{
    return slice(kv->value.data, kv->value.len);
}

/* Builds the map from the setting's keys, without the entry for the prefix `except`. */
static layout_map_t map_of(const quoral_result_t *setting, const char *except)
{
    layout_map_t map = {0};
    for (size_t i = 0; i < quoral_result_size(setting); i++) {
        const quoral_kv_t *entry = quoral_result_kv(setting, i);
        if (!slice_equal(prefix_of(entry), slice_str(except))) {
            (void)layout_map_add(&map, prefix_of(entry), value_of(entry));
        }
    }
    return map;
}

/* ---- reading the instances ---- */

static bool read_instance(const layout_mapping_t *mapping, const quoral_kv_t *kv,
                          layout_names_t *names)
{
    instance_t instance;
    if (!layout_names_read(mapping->prefix, slice(kv->key.data, kv->key.len), names) ||
        mapping->layout->read(value_of(kv), &instance) != 0) {
        return false;
    }
    instance_deinit(&instance);
    return true;
}

/* Takes the result. Keys that the user may not read count as absent. */
static int end_read(cli_t *cli, quoral_result_t *result)
{
    if (!quoral_result_is_ok(result) && quoral_result_code(result) != QUORAL_PERMISSION_DENIED) {
        return service_fail_with(cli, result);
    }
    quoral_result_destroy(&result);
    return EXIT_DONE;
}

int service_layout_scan(cli_t *cli, quoral_client_t *client, service_layout_visit_t *visit,
                        void *arg)
{
    quoral_get_options_t options = {.prefix = true};
    quoral_result_t *setting = quoral_get(client, quoral_str(LAYOUT_MAP_PREFIX), &options);
    layout_map_t map = map_of(setting, "");
    int code = end_read(cli, setting);
    for (size_t i = 0; i < map.n && code == EXIT_DONE; i++) {
        quoral_result_t *keys = quoral_get(client, quoral_str(map.items[i].prefix), &options);
        for (size_t k = 0; k < quoral_result_size(keys); k++) {
            layout_names_t names;
            if (read_instance(&map.items[i], quoral_result_kv(keys, k), &names)) {
                visit(arg, &map.items[i], &names);
            }
        }
        code = end_read(cli, keys);
    }
    layout_map_deinit(&map);
    return code;
}

/* Takes the result of a failed read of the setting. A member does not log this refusal as a warning, because other
 * commands cause it routinely, so the user learns here which permission is missing. */
static int fail_to_read_setting(cli_t *cli, quoral_result_t *result)
{
    if (quoral_result_code(result) == QUORAL_PERMISSION_DENIED) {
        (void)fputs("Warning: this command needs permission to read " LAYOUT_MAP_PREFIX "\n",
                    cli->err);
    }
    return service_fail_with(cli, result);
}

/* ---- add ---- */

/* Frameworks are configured with a name such as "user.rpc", and add the slash themselves. */
static char *with_slash(const char *prefix)
{
    size_t len = strlen(prefix);
    return xasprintf("%s%s", prefix, len == 0 || prefix[len - 1] == '/' ? "" : "/");
}

static int check_mapping(cli_t *cli, layout_map_t *map, const char *prefix, const char *layout)
{
    const char *problem = layout_map_add(map, slice_str(prefix), slice_str(layout));
    if (!problem) {
        return EXIT_DONE;
    }
    char *quoted_layout = quoted_as_typed(layout);
    char *quoted_prefix = quoted_as_typed(prefix);
    int code = cli_fail(cli, EXIT_BAD_ARGS, "cannot add the layout %s for the prefix %s: %s",
                        quoted_layout, quoted_prefix, problem);
    free(quoted_layout);
    free(quoted_prefix);
    return code;
}

/* Warns if the first keys under the prefix suggest that the layout is the wrong one. */
static void warn_of_mismatch(cli_t *cli, quoral_client_t *client, const layout_mapping_t *mapping)
{
    enum { SAMPLE_KEYS = 100 };
    quoral_result_t *keys =
        quoral_get(client, quoral_str(mapping->prefix),
                   &(quoral_get_options_t){.prefix = true, .limit = SAMPLE_KEYS});
    bool has_instance = false;
    for (size_t i = 0; i < quoral_result_size(keys) && !has_instance; i++) {
        layout_names_t names;
        has_instance = read_instance(mapping, quoral_result_kv(keys, i), &names);
    }
    if (quoral_result_size(keys) > 0 && !has_instance) {
        fprintf(cli->err,
                "Warning: the keys under %s do not look like instances in the layout %s\n",
                mapping->prefix, mapping->layout->name);
    }
    quoral_result_destroy(&keys);
}

/* Two commands at once can still store overlapping prefixes. Every reader then ignores the same one, and `list` says
 * so. */
static int add(cli_t *cli, quoral_client_t *client, const char *prefix, const char *layout)
{
    quoral_result_t *result = get_prefix(cli, client, LAYOUT_MAP_PREFIX);
    if (!quoral_result_is_ok(result)) {
        return fail_to_read_setting(cli, result);
    }
    layout_map_t map = map_of(result, prefix);
    quoral_result_destroy(&result);
    int code = check_mapping(cli, &map, prefix, layout);
    if (code == EXIT_DONE) {
        char *key = xasprintf(LAYOUT_MAP_PREFIX "%s", prefix);
        result = quoral_put(client, quoral_str(key), quoral_str(layout), NULL);
        free(key);
        if (quoral_result_is_ok(result)) {
            quoral_result_destroy(&result);
            warn_of_mismatch(cli, client, layout_map_find(&map, slice_str(prefix)));
        } else {
            code = service_fail_with(cli, result);
        }
    }
    layout_map_deinit(&map);
    return code;
}

static int run_add(cli_t *cli, const strings_t *args)
{
    if (args->n != 2) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "service layout add command needs 2 arguments: a key prefix and its "
                        "layout (" LAYOUT_NAMES ")");
    }
    cli->command = "layout add";
    service_warn_of_format(cli);
    char *prefix = with_slash(args->items[0]);
    layout_map_t alone = {0};
    int code = check_mapping(cli, &alone, prefix, args->items[1]);
    layout_map_deinit(&alone);
    quoral_client_t *client = code == EXIT_DONE ? native_connect(cli, NATIVE_QUIET, &code) : NULL;
    code = client ? add(cli, client, prefix, args->items[1]) : code;
    quoral_client_destroy(&client);
    free(prefix);
    return code;
}

/* ---- remove ---- */

/* Tries the prefix as it was typed first, so that an entry without the final slash, written by hand, can be removed. */
static int remove_entry(cli_t *cli, quoral_client_t *client, const char *typed)
{
    char *key = xasprintf(LAYOUT_MAP_PREFIX "%s", typed);
    quoral_result_t *result = native_get(cli, client, key, &(quoral_get_options_t){0});
    if (quoral_result_is_ok(result)) {
        char *stored = quoral_result_size(result) > 0 ? xstrdup(key) : with_slash(key);
        quoral_result_destroy(&result);
        result = quoral_delete(client, quoral_str(stored), NULL);
        free(stored);
    }
    free(key);
    if (!quoral_result_is_ok(result)) {
        return service_fail_with(cli, result);
    }
    bool is_removed = quoral_result_count(result) > 0;
    quoral_result_destroy(&result);
    return is_removed ? EXIT_DONE
                      : cli_fail(cli, EXIT_ERROR,
                                 "that prefix has no layout; see \"service layout list\"");
}

static int run_remove(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "service layout remove command needs 1 argument: the key prefix");
    }
    cli->command = "layout remove";
    service_warn_of_format(cli);
    int code = EXIT_DONE;
    quoral_client_t *client = native_connect(cli, NATIVE_QUIET, &code);
    code = client ? remove_entry(cli, client, args->items[0]) : code;
    quoral_client_destroy(&client);
    return code;
}

/* ---- list ---- */

/* An entry that has no effect can hold any bytes, so it is quoted. */
static void print_entry(cli_t *cli, json_writer_t *json, const quoral_kv_t *entry,
                        const char *problem)
{
    slice_t prefix = prefix_of(entry);
    slice_t layout = value_of(entry);
    if (json) {
        json_write_open(json, NULL, '{');
        json_write_slice(json, "prefix", prefix);
        json_write_slice(json, "layout", layout);
        json_omitempty_text(json, "ignored", problem ? problem : "");
        json_write_close(json, '}');
        json_line_drain(json);
    } else if (problem) {
        char *texts[] = {go_quoted(prefix.data, prefix.len), go_quoted(layout.data, layout.len)};
        fprintf(cli->out, "%s %s (ignored: %s)\n", texts[0], texts[1], problem);
        free(texts[0]);
        free(texts[1]);
    } else {
        fprintf(cli->out, "%.*s %.*s\n", (int)prefix.len, (const char *)prefix.data,
                (int)layout.len, (const char *)layout.data);
    }
}

static int list(cli_t *cli, quoral_client_t *client)
{
    quoral_result_t *setting = get_prefix(cli, client, LAYOUT_MAP_PREFIX);
    if (!quoral_result_is_ok(setting)) {
        return fail_to_read_setting(cli, setting);
    }
    layout_map_t map = {0};
    json_writer_t *json = cli->printer.ops == &printer_json ? json_line_begin(cli->out) : NULL;
    if (json) {
        json_write_open(json, NULL, '[');
    }
    for (size_t i = 0; i < quoral_result_size(setting); i++) {
        const quoral_kv_t *entry = quoral_result_kv(setting, i);
        print_entry(cli, json, entry, layout_map_add(&map, prefix_of(entry), value_of(entry)));
    }
    if (json) {
        json_write_close(json, ']');
        json_line_end(&json);
    }
    layout_map_deinit(&map);
    quoral_result_destroy(&setting);
    return EXIT_DONE;
}

static int run_list(cli_t *cli, const strings_t *args)
{
    if (args->n != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "service layout list command takes no arguments");
    }
    int code = EXIT_DONE;
    quoral_client_t *client = native_connect(cli, NATIVE_QUIET, &code);
    code = client ? service_check_format(cli) : code;
    code = client && code == EXIT_DONE ? list(cli, client) : code;
    quoral_client_destroy(&client);
    return code;
}

/* ---- the commands ---- */

static const command_t command_layout_add = {
    .name = "add",
    .arguments = "PREFIX LAYOUT",
    .summary = "Shows the keys under a prefix as services",
    .text =
        "Shows the keys under a prefix as services. LAYOUT is " LAYOUT_NAMES ".\n"
        "A slash is appended to the prefix if it has none. If the prefix has a layout already,\n"
        "it is replaced. Prefixes must not overlap.\n\n"
        "  service layout add user.rpc go-zero\n"
        "  service layout add /microservices kratos",
    .run = run_add,
};
static const command_t command_layout_list = {
    .name = "list",
    .summary = "Lists the prefixes that have a layout",
    .run = run_list,
};
static const command_t command_layout_remove = {
    .name = "remove",
    .arguments = "PREFIX",
    .summary = "Stops showing the keys under a prefix as services; the keys are not changed",
    .run = run_remove,
};

static const command_t *const layout_commands[] = {&command_layout_add, &command_layout_list,
                                                   &command_layout_remove, NULL};

const command_t command_service_layout = {
    .name = "layout",
    .summary = "Makes the services of other frameworks visible",
    .text = "Programs that use go-zero, Kratos or etcd's naming/endpoints register under key\n"
            "prefixes of their own. Once a prefix has a layout, its services appear in \"service\n"
            "list\", \"watch\" and \"render\", DNS, Prometheus targets and the console. They are\n"
            "read-only. The setting is stored in the cluster, under " LAYOUT_MAP_PREFIX ".",
    .is_own = true, /* so that "service l" still means "service list" */
    .children = layout_commands,
};
