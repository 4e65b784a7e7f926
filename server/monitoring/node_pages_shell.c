#include "server/monitoring/node_pages_shell.h"

#include <inttypes.h>
#include <stdlib.h>

#include "actors/runtime/wiring.h"
#include "base/text/json_writer.h"
#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "server/monitoring/process_shell.h"

static void metrics_text_of(void *context, buf_t *out)
{
    const node_pages_t *self = context;
    metrics_page_t page = self->metrics;
    /* Looked up anew, since the wall's clock may have been set. */
    page.epoch_us = clock_unix_us() - clock_monotonic_us();
    metrics_page_text(&page, out);
}

static bool is_too_slow(void *context)
{
    const node_pages_t *self = context;
    return metrics_get(self->blocks[ACTOR_REPLICATOR], METRIC_SLOW_UNREADY) != 0;
}

static uint64_t unix_seconds(void *context)
{
    (void)context;
    return clock_unix_us() / 1000000;
}

static void append_text(buf_t *out, char *text)
{
    buf_append(out, text, strlen(text));
    free(text);
}

/* What tools that know etcd's expvars look for; what is Go's own has no meaning here. */
static void vars_text(void *context, const api_status_t *status, buf_t *out)
{
    static const char *const states[] = {
        [ROLE_FOLLOWER] = "StateFollower",
        [ROLE_PRE_CANDIDATE] = "StatePreCandidate",
        [ROLE_CANDIDATE] = "StateCandidate",
        [ROLE_LEADER] = "StateLeader",
    };
    const node_pages_t *self = context;
    /* The outer object has expvar's layout, with one variable per line. */
    buf_text(out, "{\n\"cmdline\": ");
    process_command_json(out);
    buf_text(out, ",\n\"file_descriptor_limit\": ");
    buf_number(out, process_file_limit());
    buf_text(out, ",\n\"raft.status\": ");
    json_writer_t json = {.out = out};
    json_write_open(&json, NULL, '{');
    json_write_format(&json, "id", "%" PRIx64, self->metrics.member_id);
    json_write_u64(&json, "term", status->term);
    json_write_u64(&json, "commit", status->commit_index);
    json_write_format(&json, "lead", "%" PRIx64, status->leader);
    json_write_text(&json, "raftState", states[status->role]);
    json_write_u64(&json, "applied", status->applied_index);
    json_write_close(&json, '}');
    buf_text(out, "\n}\n");
}

static void edge_text(const node_pages_t *self, actor_id_t from, actor_id_t to, buf_t *out)
{
    const wiring_edge_t *edge = wiring_find(from, to);
    if (edge && edge->policy != EDGE_FREE) {
        outbox_load_t load = runtime_load(self->actors[from], to);
        append_text(out, xasprintf("%-14s %-14s %10u %12u %10" PRIu64 " %12" PRIu64 "\n",
                                   actor_name(from), actor_name(to), load.messages,
                                   edge->messages_max, load.bytes, edge->bytes_max));
    }
}

/* One line per actor, then one per edge with something in flight. */
static void actors_text(const node_pages_t *self, buf_t *out)
{
    append_text(out, xasprintf("%-14s %12s %12s %7s %12s\n", "actor", "turns", "messages", "busy",
                               "max-turn-us"));
    for (int id = 1; id < self->actor_count; id++) {
        runtime_stats_t stats = runtime_stats(self->actors[id]);
        uint64_t age_us = clock_monotonic_us() - stats.started_us + 1;
        append_text(out,
                    xasprintf("%-14s %12" PRIu64 " %12" PRIu64 " %6.2f%% %12" PRIu64 "\n",
                              actor_name((actor_id_t)id), stats.turns, stats.messages,
                              100.0 * (double)stats.busy_us / (double)age_us, stats.step_max_us));
    }
    append_text(out, xasprintf("\n%-14s %-14s %10s %12s %10s %12s\n", "from", "to", "in-flight",
                               "of", "bytes", "of"));
    for (int from = 1; from < self->actor_count; from++) {
        for (int to = 1; to < self->actor_count; to++) {
            edge_text(self, (actor_id_t)from, (actor_id_t)to, out);
        }
    }
}

/* A message that an actor has taken. */
typedef struct {
    trace_entry_t entry;
    actor_id_t to;
    size_t order; /* among those of one time: of one actor they stay as they came */
} taken_t;

static int by_time(const void *a, const void *b)
{
    const taken_t *x = a;
    const taken_t *y = b;
    if (x->entry.at_us != y->entry.at_us) {
        return x->entry.at_us < y->entry.at_us ? -1 : 1;
    }
    return x->order < y->order ? -1 : 1;
}

/* The last messages of all actors, the newest at the end. */
static void trace_text(const node_pages_t *self, buf_t *out)
{
    taken_t *taken = xcalloc((size_t)self->actor_count * LIMIT_TRACE_ENTRIES, sizeof *taken);
    size_t count = 0;
    for (int id = 1; id < self->actor_count; id++) {
        trace_entry_t entries[LIMIT_TRACE_ENTRIES];
        size_t there = trace_read(runtime_trace(self->actors[id]), entries);
        for (size_t i = 0; i < there; i++) {
            taken[count] = (taken_t){.entry = entries[i], .to = (actor_id_t)id, .order = count};
            count++;
        }
    }
    qsort(taken, count, sizeof *taken, by_time);
    uint64_t now_us = clock_monotonic_us();
    append_text(out, xasprintf("%14s %-14s %-14s %s\n", "us-ago", "from", "to", "message"));
    for (size_t i = 0; i < count; i++) {
        const trace_entry_t *entry = &taken[i].entry;
        uint64_t age_us = now_us > entry->at_us ? now_us - entry->at_us : 0;
        append_text(out,
                    xasprintf("%14" PRIu64 " %-14s %-14s %s\n", age_us, actor_name(entry->from),
                              actor_name(taken[i].to), msg_kind_name(entry->kind)));
    }
    free(taken);
}

static void wiring_text(buf_t *out)
{
    char *text = NULL;
    size_t size = 0;
    FILE *stream = open_memstream(&text, &size);
    if (stream) {
        wiring_print(stream);
        fclose(stream);
        buf_append(out, text, size);
    }
    free(text);
}

static void debug_text(void *context, const char *page, buf_t *out)
{
    if (strcmp(page, "") == 0) {
        append_text(
            out, xstrdup("/debug/actors  queues, credits, turns and utilization of each actor\n"
                         "/debug/trace   the most recent messages that each actor received\n"
                         "/debug/wiring  the message flow between actors, in Graphviz format\n"));
    } else if (strcmp(page, "actors") == 0) {
        actors_text(context, out);
    } else if (strcmp(page, "trace") == 0) {
        trace_text(context, out);
    } else if (strcmp(page, "wiring") == 0) {
        wiring_text(out);
    }
}

void node_pages_init(node_pages_t *self, runtime_t *const *actors, const metrics_t *blocks,
                     const rpc_metrics_t *const rpc_blocks[GATEWAYS_MAX], unsigned extra_gateways,
                     uint64_t member_id, bool debug)
{
    *self = (node_pages_t){.actors = actors, .actor_count = ACTOR_COUNT + (int)extra_gateways};
    memcpy(self->rpc_blocks, rpc_blocks, sizeof self->rpc_blocks);
    for (int id = 0; id < self->actor_count; id++) {
        self->blocks[id] = &blocks[id];
    }
    self->metrics = (metrics_page_t){.blocks = self->blocks,
                                     .block_count = ACTOR_COUNT + extra_gateways,
                                     .rpc_blocks = self->rpc_blocks,
                                     .rpc_block_count = GATEWAY_COUNT + extra_gateways,
                                     .member_id = member_id};
    self->pages = (http_pages_t){.context = self,
                                 .metrics_text = metrics_text_of,
                                 .vars_text = vars_text,
                                 .is_too_slow = is_too_slow,
                                 .debug_text = debug ? debug_text : NULL,
                                 .unix_seconds = unix_seconds};
}
