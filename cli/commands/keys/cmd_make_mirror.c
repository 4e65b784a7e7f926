/* make-mirror: copies the keys of one cluster to another, and then replicates each change. */
#include <stdlib.h>
#include <string.h>

#include "cli/commands/commands.h"
#include "cli/commands/keys/key_pages.h"
#include "cli/kv_requests.h"
#include "cli/login.h"
#include "cli/commands/keys/mirror.h"
#include "cli/streams.h"
#include "cli/tls_flags.h"
#include "cli/commands/keys/watch_feed.h"

enum { COUNT_MS = 30000 };

static const flag_def_t make_mirror_flags[] = {
    {"prefix", 0, FLAG_STRING, "", "copy only the keys with this prefix"},
    {"rev", 0, FLAG_INT, "0", "skip the initial copy, and copy the changes from this revision on"},
    {"max-txn-ops", 0, FLAG_INT, "128",
     "maximum number of changes in one transaction; 0 means no limit"},
    {"dest-prefix", 0, FLAG_STRING, "", "replace --prefix with this prefix in the destination"},
    {"no-dest-prefix", 0, FLAG_BOOL, "false", "remove --prefix from the keys in the destination"},
    {"dest-cert", 0, FLAG_STRING, "", "TLS client certificate file for the destination"},
    {"dest-key", 0, FLAG_STRING, "", "private key file for --dest-cert"},
    {"dest-cacert", 0, FLAG_STRING, "", "CA bundle for verifying the destination's certificate"},
    {"dest-insecure-transport", 0, FLAG_BOOL, "true",
     "set to false to use TLS for the destination even if no other TLS flag is given for it"},
    {"dest-user", 0, FLAG_STRING, "", "log in to the destination as this user: name[:password]"},
    {"dest-password", 0, FLAG_STRING, "", "password for --dest-user"},
    {0},
};

typedef struct {
    mirror_t mirror;
    int64_t revision; /* source revision up to which everything is written */
    int64_t count_at_ms;
    int code;
} make_mirror_t;

static void print_count(make_mirror_t *self)
{
    int64_t now_ms = cli_now_ms();
    if (now_ms >= self->count_at_ms) {
        self->count_at_ms = now_ms + COUNT_MS;
        fprintf(self->mirror.cli->out, "%lld\n", (long long)self->mirror.written);
        fflush(self->mirror.cli->out);
    }
}

/* ---- initial copy ---- */

static int copy_keys(make_mirror_t *self)
{
    key_pages_t pages;
    int code = EXIT_DONE;
    key_pages_begin(&pages, self->mirror.cli, self->mirror.prefix, 0);
    while (code == EXIT_DONE && key_pages_next(&pages)) {
        code = mirror_keys(&self->mirror, pages.page->kvs, pages.page->n_kvs);
        print_count(self);
    }
    code = code != EXIT_DONE ? code : pages.code;
    self->revision = pages.range.revision;
    key_pages_end(&pages);
    return code;
}

/* ---- replicating changes ---- */

static void on_view(void *arg, const watch_view_t *view, const char *error)
{
    make_mirror_t *self = arg;
    cli_t *cli = self->mirror.cli;
    if (self->code != EXIT_DONE) {
        return;
    }
    if (error != NULL) {
        self->code = cli_fail(cli, EXIT_ERROR, "%s", error);
        return;
    }
    self->code = mirror_events(&self->mirror, view->events, view->events_n);
    if (self->code == EXIT_DONE && view->events_n > 0) {
        self->revision = view->events[view->events_n - 1]->kv->mod_revision;
    } else if (self->code != EXIT_DONE) {
        fprintf(cli->err,
                "Warning: all changes up to revision %lld were copied; resume with --rev=%lld\n",
                (long long)self->revision, (long long)self->revision + 1);
    }
}

static int follow(make_mirror_t *self)
{
    cli_t *cli = self->mirror.cli;
    const char *prefix = self->mirror.prefix;
    watch_feed_t *feed = watch_feed_new(cli);
    watcher_cfg_t cfg = {.key = kv_prefix_start(prefix),
                         .range_end = kv_prefix_end(prefix),
                         .revision = self->revision + 1,
                         .on_view = on_view,
                         .arg = self};
    const watcher_t *watcher = watch_feed_add(feed, &cfg);
    while (self->code == EXIT_DONE && !watcher_ended(watcher)) {
        int64_t wait_ms = self->count_at_ms - cli_now_ms();
        wait_ms = wait_ms < 0 ? 0 : wait_ms;
        grpc_client_run(cli->client, streams_sooner(wait_ms, watch_feed_wait_ms(feed)));
        watch_feed_tick(feed);
        print_count(self);
    }
    watch_feed_destroy(&feed);
    return self->code != EXIT_DONE ? self->code
                                   : cli_fail(cli, EXIT_ERROR, "watch is canceled by the server");
}

/* ---- the command ---- */

static int mirror_to(cli_t *cli, grpc_client_t *destination)
{
    const char *prefix = flags_string(&cli->flags, "prefix");
    const char *there = flags_string(&cli->flags, "dest-prefix");
    bool drops_prefix = flags_bool(&cli->flags, "no-dest-prefix");
    int64_t ops_max = flags_int(&cli->flags, "max-txn-ops");
    int64_t from = flags_int(&cli->flags, "rev");
    make_mirror_t run = {.mirror = {.cli = cli,
                                    .destination = destination,
                                    .prefix = prefix,
                                    .destination_prefix = there[0] || drops_prefix ? there : prefix,
                                    .ops_max = ops_max ? (size_t)ops_max : SIZE_MAX},
                         .revision = from > 1 ? from - 1 : 0,
                         .count_at_ms = cli_now_ms() + COUNT_MS};
    int code = run.revision ? EXIT_DONE : copy_keys(&run);
    code = code != EXIT_DONE ? code : follow(&run);
    mirror_deinit(&run.mirror);
    return code;
}

static int run_make_mirror(cli_t *cli, const strings_t *args)
{
    if (args->n != 1) {
        return cli_fail(cli, EXIT_BAD_ARGS, "make-mirror takes one destination argument");
    }
    if (strchr(args->items[0], ',')) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "make-mirror takes one destination endpoint, without a comma: %s",
                        args->items[0]);
    }
    int code = cli_connect(cli);
    if (code != EXIT_DONE) {
        return code;
    }
    if (flags_bool(&cli->flags, "no-dest-prefix") && flags_string(&cli->flags, "dest-prefix")[0]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, "
                        "choose one");
    }
    if (flags_int(&cli->flags, "max-txn-ops") < 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--max-txn-ops must not be negative");
    }
    grpc_tls_t tls = {0};
    code = tls_flags_read(cli, "dest-", &tls);
    if (code != EXIT_DONE) {
        return code;
    }
    grpc_client_t *destination = cli_new_client_with(cli, &tls, args->items, 1, &code);
    if (destination != NULL) {
        code = login_if_needed(cli, destination, "dest-");
        code = code != EXIT_DONE ? code : mirror_to(cli, destination);
        grpc_client_destroy(&destination);
    }
    grpc_tls_deinit(&tls);
    return code;
}

const command_t command_make_mirror = {
    .name = "make-mirror",
    .arguments = "[options] <destination>",
    .summary = "Continuously copies keys to another cluster",
    .text =
        "Copies the keys from the cluster at --endpoints to the destination cluster, and then\n"
        "copies every change until interrupted. Every 30 seconds, it prints the number of keys\n"
        "written so far.\n\n"
        "Each revision is written atomically, up to --max-txn-ops operations and 1 MiB. Under\n"
        "load, revisions are combined.\n\n"
        "  make-mirror --prefix /app/ 10.0.0.9:2379",
    .group = GROUP_UTILITY,
    .flags = make_mirror_flags,
    .run = run_make_mirror,
};
