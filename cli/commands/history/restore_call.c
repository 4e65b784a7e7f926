#include "cli/commands/history/restore_call.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "cli/kv_requests.h"

int restore_call_connect(cli_t *cli)
{
    int code = cli_configure(cli);
    if (code == EXIT_DONE) {
        const strings_t *endpoints = flags_strings(&cli->flags, "endpoints");
        flags_find(&cli->flags, "max-request-bytes", strlen("max-request-bytes"))->number =
            LIMIT_RESTORE_BYTES;
        cli->client = cli_new_client(cli, endpoints->items, endpoints->n, &code);
    }
    return code;
}

Quoral__RestoredKey *restore_call_add(Quoral__RestoreRequest *request, size_t *capacity_p,
                                      ProtobufCBinaryData key, const Mvccpb__KeyValue *state)
{
    Quoral__RestoredKey *item = xmalloc(sizeof *item);
    quoral__restored_key__init(item);
    item->key = kv_bytes(key.data, key.len);
    item->is_deleted = !state;
    if (state) {
        item->value = kv_bytes(state->value.data, state->value.len);
        item->lease = state->lease;
    }
    request->changes =
        xgrow(request->changes, capacity_p, request->n_changes + 1, sizeof(Quoral__RestoredKey *));
    request->changes[request->n_changes++] = item;
    return item;
}

void restore_call_deinit(Quoral__RestoreRequest *request)
{
    for (size_t i = 0; i < request->n_changes; i++) {
        quoral__restored_key__free_unpacked(request->changes[i], NULL);
    }
    free(request->changes);
    free(request->prefix.data);
}

void restore_call_print(const Quoral__RestoreRequest *request, FILE *out)
{
    for (size_t i = 0; i < request->n_changes; i++) {
        const Quoral__RestoredKey *item = request->changes[i];
        char *key = go_quoted(item->key.data, item->key.len);
        fprintf(out, "%s %s\n", item->is_deleted ? "DELETE" : "PUT", key);
        free(key);
    }
    fflush(out);
}

char *restore_call_send(cli_t *cli, const Quoral__RestoreRequest *request, int64_t *revision_p)
{
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    int64_t timeout_ms = flags_changed(&cli->flags, "command-timeout") ? cli_command_timeout_ms(cli)
                                                                       : GRPC_NO_TIMEOUT;
    int rc =
        cli_call(cli, cli->client, "/quoral.Native/Restore", &request->base,
                 &quoral__restore_response__descriptor, timeout_ms, RETRY_NEVER, &answer, &error);
    if (rc == 0) {
        *revision_p = ((const Quoral__RestoreResponse *)answer)->header->revision;
        protobuf_c_message_free_unpacked(answer, NULL);
    } else if (rc == GRPC_UNIMPLEMENTED) {
        char *cause = error;
        error = xasprintf("%s (this command needs a Quoral server)", cause);
        free(cause);
    }
    return error;
}

int restore_call(cli_t *cli, const Quoral__RestoreRequest *request, const char *done)
{
    int64_t revision = 0;
    char *error = restore_call_send(cli, request, &revision);
    if (!error) {
        fprintf(cli->out, "%s in revision %" PRId64 "\n", done, revision);
    }
    return cli_report(cli, EXIT_ERROR, error);
}
