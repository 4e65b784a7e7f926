/* service shards: shows each shard's owner, fencing token and claim time. */
#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/xalloc.h"
#include "cli/print/json.h"
#include "cli/native.h"
#include "cli/service/service.h"
#include "client/native/services/client_shards_view.h"
#include "messages/services/instance.h"
#include "base/time/time_units.h"

typedef struct {
    char *instance; /* NULL if the shard is free */
    int64_t token;
    uint64_t since_ms; /* 0 if unknown */
} shard_owner_t;

/* Parses a shard's key. Its value is untrusted input from the owner. */
static shard_owner_t read_owner(const quoral_kv_t *kv)
{
    json_t *root = json_loadb(kv->value.data, kv->value.len, JSON_REJECT_DUPLICATES, NULL);
    const char *instance = json_string_value(json_object_get(root, "instance"));
    json_int_t since_ms = json_integer_value(json_object_get(root, "since_ms"));
    shard_owner_t owner = {.instance = xstrdup(instance_is_name(instance) ? instance : "?"),
                           .token = kv->create_revision,
                           .since_ms = since_ms > 0 ? (uint64_t)since_ms : 0};
    json_decref(root);
    return owner;
}

static void print_time(FILE *out, uint64_t time_ms)
{
    time_t seconds = (time_t)(time_ms / MS_PER_S);
    struct tm parts;
    char text[32];
    if (time_ms && gmtime_r(&seconds, &parts) &&
        strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &parts)) {
        fprintf(out, " since %s", text);
    }
}

static void print_line(FILE *out, uint32_t shard, const shard_owner_t *owner)
{
    if (owner->instance) {
        fprintf(out, "%" PRIu32 " %s token=%" PRId64, shard, owner->instance, owner->token);
        print_time(out, owner->since_ms);
        fputc('\n', out);
    } else {
        fprintf(out, "%" PRIu32 " free\n", shard);
    }
}

static void print_json(json_writer_t *json, uint32_t shard, const shard_owner_t *owner)
{
    json_write_open(json, NULL, '{');
    json_write_u64(json, "shard", shard);
    json_omitempty_text(json, "instance", owner->instance ? owner->instance : "");
    json_omitempty_i64(json, "token", owner->token);
    json_omitempty_u64(json, "since_ms", owner->since_ms);
    json_write_close(json, '}');
}

static void print_all(cli_t *cli, const shard_owner_t *owners, uint32_t count)
{
    json_writer_t *json = cli->printer.ops == &printer_json ? json_line_begin(cli->out) : NULL;
    if (json) {
        json_write_open(json, NULL, '[');
    }
    for (uint32_t i = 0; i < count; i++) {
        if (json) {
            print_json(json, i, &owners[i]);
        } else {
            print_line(cli->out, i, &owners[i]);
        }
    }
    if (json) {
        json_write_close(json, ']');
        json_line_end(&json);
    }
}

/* Fills the owners of a service that has `count` shards. */
static void read_owners(const quoral_result_t *result, size_t prefix_len, shard_owner_t *owners,
                        uint32_t count)
{
    for (size_t i = 0; i < quoral_result_size(result); i++) {
        const quoral_kv_t *kv = quoral_result_kv(result, i);
        int64_t shard = client_shards_number(
            slice((const uint8_t *)kv->key.data + prefix_len, kv->key.len - prefix_len));
        if (shard >= 0 && shard < count) {
            owners[shard] = read_owner(kv);
        }
    }
}

static uint32_t read_count(const quoral_result_t *result, const char *prefix)
{
    char *key = xasprintf("%scount", prefix);
    int64_t count = 0;
    for (size_t i = 0; i < quoral_result_size(result); i++) {
        const quoral_kv_t *kv = quoral_result_kv(result, i);
        if (slice_equal(slice(kv->key.data, kv->key.len), slice_str(key))) {
            count = client_shards_number(slice(kv->value.data, kv->value.len));
        }
    }
    free(key);
    return count > 0 ? (uint32_t)count : 0;
}

static int show(cli_t *cli, quoral_client_t *client, const char *service)
{
    char *prefix = xasprintf("/shards/%s/", service);
    quoral_result_t *result =
        native_get(cli, client, prefix, &(quoral_get_options_t){.prefix = true});
    uint32_t count = read_count(result, prefix);
    int code = EXIT_DONE;
    if (!quoral_result_is_ok(result)) {
        code = cli_fail(cli, EXIT_ERROR, "%s", quoral_result_text(result));
    } else if (count == 0) {
        code = cli_fail(cli, EXIT_ERROR, "%s has no shards", service);
    } else {
        shard_owner_t *owners = xcalloc(count, sizeof *owners);
        read_owners(result, strlen(prefix), owners, count);
        print_all(cli, owners, count);
        for (uint32_t i = 0; i < count; i++) {
            free(owners[i].instance);
        }
        free(owners);
    }
    quoral_result_destroy(&result);
    free(prefix);
    return code;
}

static int run(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "service shards command needs 1 argument: the service");
    }
    int code = service_check_name(cli, "service", args->items[0]);
    quoral_client_t *client = code == EXIT_DONE ? native_connect(cli, NATIVE_QUIET, &code) : NULL;
    code = client ? service_check_format(cli) : code;
    if (client && code == EXIT_DONE) {
        code = show(cli, client, args->items[0]);
    }
    quoral_client_destroy(&client);
    return code;
}

const command_t command_service_shards = {
    .name = "shards",
    .arguments = "NAME",
    .summary = "Shows which instance owns each shard of a service",
    .text =
        "Shows which instance owns each shard of a service, with its fencing token and the time\n"
        "since when it has owned it. Shards divide a service's work among its instances (see\n"
        "--shards of \"service run\").",
    .run = run,
};
