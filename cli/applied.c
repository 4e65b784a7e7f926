#include "cli/applied.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/print/json.h"
#include "cli/kv_requests.h"
#include "messages/services/instance.h"
#include "base/time/time_units.h"

enum {
    ROUND_MS = 10000, /* repeat the request after this time, possibly at another member */
    NAMED_MAX = 5,    /* lagging instances to name in the text output */
};

const flag_def_t applied_flags[] = {
    {"applied-by", 0, FLAG_STRING, "",
     "wait until every instance of this service has applied the write"},
    {"timeout", 0, FLAG_DURATION, "0s", "how long to wait for --applied-by; 0s waits indefinitely"},
    {"allow-no-instances", 0, FLAG_BOOL, "false",
     "with --applied-by, succeed even if the service has no instances"},
    {0},
};

/* ---- requests ---- */

void applied_add(applied_t *self, ProtobufCBinaryData key, ProtobufCBinaryData range_end)
{
    Quoral__KeyRange *range = xmalloc(sizeof *range);
    quoral__key_range__init(range);
    range->key = kv_bytes(key.data, key.len);
    range->range_end = kv_bytes(range_end.data, range_end.len);
    self->changed =
        xgrow(self->changed, &self->changed_capacity, self->changed_n + 1, sizeof *self->changed);
    self->changed[self->changed_n++] = range;
}

void applied_deinit(applied_t *self)
{
    for (size_t i = 0; i < self->changed_n; i++) {
        quoral__key_range__free_unpacked(self->changed[i], NULL);
    }
    free(self->changed);
    self->changed = NULL;
    self->changed_n = self->changed_capacity = 0;
}

/* The outcome of one request. */
typedef struct {
    Quoral__AppliedResponse *answer; /* NULL on failure, when `error` is set */
    char *error;
    bool is_unknown; /* the server does not implement the method */
    bool is_late;    /* the request timed out, perhaps because the member failed */
} applied_reply_t;

static applied_reply_t query_native(quoral_client_t *client, const Quoral__AppliedRequest *request,
                                    int64_t timeout_ms)
{
    size_t size = quoral__applied_request__get_packed_size(request);
    uint8_t *body = xmalloc(size + 1);
    quoral__applied_request__pack(request, body);
    quoral_result_t *result = quoral_call(client, "quoral.Native/Applied",
                                          (quoral_bytes_t){body, size}, true, (uint32_t)timeout_ms);
    free(body);
    quoral_code_t code = quoral_result_code(result);
    applied_reply_t reply = {.is_unknown = code == QUORAL_UNIMPLEMENTED,
                             .is_late = code == QUORAL_DEADLINE_EXCEEDED};
    if (quoral_result_is_ok(result)) {
        quoral_bytes_t bytes = quoral_result_body(result);
        reply.answer = quoral__applied_response__unpack(NULL, bytes.len, bytes.data);
    }
    reply.error = reply.answer ? NULL : xstrdup(quoral_result_text(result));
    quoral_result_destroy(&result);
    return reply;
}

static applied_reply_t query_once(const applied_t *self, int64_t wait_ms)
{
    Quoral__AppliedRequest request = QUORAL__APPLIED_REQUEST__INIT;
    request.service = (char *)(uintptr_t)self->service;
    request.revision = self->revision;
    request.changed = self->changed;
    request.n_changed = self->changed_n;
    request.wait_ms = (uint32_t)wait_ms;
    int64_t timeout_ms = wait_ms + cli_command_timeout_ms(self->cli);
    if (self->native) {
        return query_native(self->native, &request, timeout_ms);
    }
    ProtobufCMessage *answer = NULL;
    applied_reply_t reply = {0};
    int rc = cli_call(self->cli, self->cli->client, "/quoral.Native/Applied", &request.base,
                      &quoral__applied_response__descriptor, timeout_ms, RETRY_REPEATABLE, &answer,
                      &reply.error);
    if (rc == 0) {
        reply.answer = (Quoral__AppliedResponse *)answer;
    } else {
        reply.is_unknown = rc == GRPC_UNIMPLEMENTED;
        reply.is_late = rc == GRPC_DEADLINE_EXCEEDED;
    }
    return reply;
}

/* Returns whether waiting longer could change the result. An instance that does not follow the keys never applies them.
 * Recent expiries become known after a while, unless compaction has advanced past `compacted`, from the first
 * response. */
static bool may_change(const applied_t *self, const Quoral__AppliedResponse *answer,
                       int64_t compacted)
{
    bool all_follow = true;
    for (size_t i = 0; i < answer->n_instances; i++) {
        if (answer->instances[i]->state == QUORAL__APPLIED_STATE__BEHIND) {
            return true;
        }
        all_follow =
            all_follow && answer->instances[i]->state != QUORAL__APPLIED_STATE__NOT_FOLLOWING;
    }
    bool may_be_applied =
        answer->n_instances ? all_follow : flags_bool(&self->cli->flags, "allow-no-instances");
    return may_be_applied && answer->compacted && answer->compacted == compacted;
}

int applied_query(const applied_t *self, int64_t timeout_ms, Quoral__AppliedResponse **answer_p)
{
    int64_t until_ms = timeout_ms ? cli_now_ms() + timeout_ms : INT64_MAX;
    int64_t compacted = 0;
    *answer_p = NULL;
    for (;;) {
        int64_t left_ms = until_ms - cli_now_ms();
        left_ms = left_ms < 0 ? 0 : left_ms;
        applied_reply_t reply = query_once(self, left_ms < ROUND_MS ? left_ms : ROUND_MS);
        bool is_over = self->revision == 0 || cli_now_ms() >= until_ms;
        compacted = reply.answer && !compacted ? reply.answer->compacted : compacted;
        if (reply.answer &&
            (is_over || reply.answer->applied || !may_change(self, reply.answer, compacted))) {
            *answer_p = reply.answer;
            return EXIT_DONE;
        }
        if (reply.is_unknown) {
            fputs("Warning: this server cannot report which instances have applied a change: that "
                  "needs a Quoral server\n",
                  self->cli->err);
        }
        if (!reply.answer && (is_over || !reply.is_late)) {
            return cli_report(self->cli, EXIT_ERROR, reply.error);
        }
        free(reply.error);
        quoral__applied_response__free_unpacked(reply.answer, NULL);
    }
}

/* ---- output ---- */

static void print_name(FILE *out, const Quoral__AppliedInstance *instance)
{
    char *name = quoted_if_unsafe(instance->name);
    fputs(name, out);
    free(name);
}

static void print_instance(FILE *out, const Quoral__AppliedInstance *instance)
{
    print_name(out, instance);
    if (instance->expired) {
        fputs(" expired recently", out);
    } else if (instance->state == QUORAL__APPLIED_STATE__NOT_FOLLOWING) {
        fputs(" does not follow the changed keys", out);
    } else if (instance->revision == 0) {
        fputs(" has not reported a revision", out);
    } else {
        fprintf(out, " is still at revision %" PRId64, instance->revision);
    }
}

typedef struct {
    size_t all, applied;
} applied_count_t;

static bool is_missing(const Quoral__AppliedInstance *instance)
{
    return instance->state == QUORAL__APPLIED_STATE__BEHIND ||
           instance->state == QUORAL__APPLIED_STATE__NOT_FOLLOWING;
}

static applied_count_t count(const Quoral__AppliedResponse *answer)
{
    applied_count_t count = {0};
    for (size_t i = 0; i < answer->n_instances; i++) {
        count.all += answer->instances[i]->state != QUORAL__APPLIED_STATE__GONE;
        count.applied += answer->instances[i]->state == QUORAL__APPLIED_STATE__APPLIED;
    }
    return count;
}

/* If the service has no instances, --allow-no-instances decides. */
static bool is_applied(const applied_t *self, const Quoral__AppliedResponse *answer)
{
    return count(answer).all
               ? answer->applied
               : flags_bool(&self->cli->flags, "allow-no-instances") && !answer->compacted;
}

static void print_unknown(FILE *out, const Quoral__AppliedResponse *answer)
{
    if (answer->compacted) {
        fprintf(out,
                "; recently expired instances are unknown, because revision %" PRId64
                " has been compacted",
                answer->compacted);
    }
    fputc('\n', out);
}

static void print_text(const applied_t *self, const Quoral__AppliedResponse *answer)
{
    FILE *out = self->cli->out;
    applied_count_t found = count(answer);
    fprintf(out, "revision %" PRId64 ": ", self->revision);
    if (found.all == 0) {
        fprintf(out, "%sservice %s has no instances", self->is_written ? "written, but " : "",
                self->service);
        print_unknown(out, answer);
        return;
    }
    fprintf(out, "applied by %zu of %zu", found.applied, found.all);
    size_t named = 0;
    for (size_t i = 0; i < answer->n_instances && named < NAMED_MAX; i++) {
        if (is_missing(answer->instances[i])) {
            fputs(named++ ? ", " : "; ", out);
            print_instance(out, answer->instances[i]);
        }
    }
    size_t others = found.all - found.applied - named;
    if (others) {
        fprintf(out, ", and %zu more", others);
    }
    print_unknown(out, answer);
}

static void print_json(const applied_t *self, const Quoral__AppliedResponse *answer)
{
    static const char *const states[] = {"behind", "applied", "gone", "not following"};
    json_writer_t *json = json_line_begin(self->cli->out);
    json_write_open(json, NULL, '{');
    json_write_i64(json, "revision", self->revision ? self->revision : answer->header->revision);
    if (self->revision) {
        json_write_bool(json, "applied", is_applied(self, answer));
    }
    if (answer->compacted) {
        json_write_i64(json, "compacted", answer->compacted);
    }
    json_write_open(json, "instances", '[');
    for (size_t i = 0; i < answer->n_instances; i++) {
        const Quoral__AppliedInstance *instance = answer->instances[i];
        json_write_open(json, NULL, '{');
        json_write_text(json, "instance", instance->name);
        json_write_text(json, "state", states[instance->state & 3]);
        json_write_i64(json, "revision", instance->revision);
        if (instance->expired) {
            json_write_bool(json, "expired", true);
        }
        json_write_close(json, '}');
    }
    json_write_close(json, ']');
    json_write_close(json, '}');
    json_line_end(&json);
}

int applied_print(const applied_t *self, const Quoral__AppliedResponse *answer)
{
    if (self->cli->printer.ops == &printer_json) {
        print_json(self, answer);
    } else if (self->revision) {
        print_text(self, answer);
    } else {
        for (size_t i = 0; i < answer->n_instances; i++) {
            const Quoral__AppliedInstance *instance = answer->instances[i];
            print_name(self->cli->out, instance);
            if (instance->expired) {
                fputs(" expired recently\n", self->cli->out);
            } else if (instance->state == QUORAL__APPLIED_STATE__NOT_FOLLOWING) {
                fputs(" follows no keys\n", self->cli->out);
            } else {
                fprintf(self->cli->out, " %" PRId64 "\n", instance->revision);
            }
        }
    }
    fflush(self->cli->out);
    return self->revision == 0 || is_applied(self, answer) ? EXIT_DONE : EXIT_NOT_APPLIED;
}

/* ---- writes ---- */

int applied_prepare(cli_t *cli, bool *is_wanted_p)
{
    const char *service = flags_string(&cli->flags, "applied-by");
    *is_wanted_p = flags_changed(&cli->flags, "applied-by");
    if (!*is_wanted_p && flags_changed(&cli->flags, "allow-no-instances")) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--allow-no-instances requires --applied-by");
    }
    if (!*is_wanted_p) {
        return flags_changed(&cli->flags, "timeout")
                   ? cli_fail(cli, EXIT_BAD_ARGS,
                              "--timeout requires --applied-by; to limit the write itself, use "
                              "--command-timeout")
                   : EXIT_DONE;
    }
    if (!instance_is_name(service)) {
        return cli_fail(cli, EXIT_BAD_ARGS, INSTANCE_INVALID_NAME, "--applied-by");
    }
    int code = cli_connect(cli);
    if (code == EXIT_DONE && cli->printer.ops != &printer_json &&
        cli->printer.ops != &printer_simple) {
        return printer_refuse(&cli->printer);
    }
    /* Fail before the write if the query cannot work, because permissions are missing or the server is etcd. */
    applied_t first = {.cli = cli, .service = service};
    Quoral__AppliedResponse *answer = NULL;
    code = code == EXIT_DONE ? applied_query(&first, 0, &answer) : code;
    if (answer) {
        quoral__applied_response__free_unpacked(answer, NULL);
    }
    return code;
}

int applied_wait(applied_t *self, int64_t revision)
{
    cli_t *cli = self->cli;
    Quoral__AppliedResponse *answer = NULL;
    self->service = flags_string(&cli->flags, "applied-by");
    self->revision = revision;
    self->is_written = true;
    int64_t timeout_ms = flags_duration_ns(&cli->flags, "timeout") / NS_PER_MS;
    int code = EXIT_NOT_APPLIED;
    if (applied_query(self, timeout_ms, &answer) == EXIT_DONE && answer) {
        code = applied_print(self, answer);
        quoral__applied_response__free_unpacked(answer, NULL);
    } else {
        fprintf(cli->err,
                "revision %" PRId64
                " was written, but it is unknown which instances have applied it\n",
                revision);
    }
    applied_deinit(self);
    return code;
}
