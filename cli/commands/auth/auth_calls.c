#include "cli/commands/auth/auth_calls.h"

#include <stdlib.h>
#include <string.h>

int auth_view_print(cli_t *cli, auth_view_t *view)
{
    printer_t *printer = &cli->printer;
    int code = view->has_no_fields && printer->ops == &printer_fields ? printer_refuse(printer)
                                                                      : PRINT(printer, auth, view);
    buf_deinit(&view->text);
    return code;
}

/* Read-only methods are safe to retry. */
static bool is_read(const char *method)
{
    return strstr(method, "Get") || strstr(method, "List") || strstr(method, "Status");
}

int auth_ask(cli_t *cli, const char *method, const ProtobufCMessage *request,
             const ProtobufCMessageDescriptor *answer_type, ProtobufCMessage **answer_p)
{
    char path[64];
    (void)snprintf(path, sizeof path, "/etcdserverpb.Auth/%s", method);
    return cli_ask(cli, path, request, answer_type,
                   is_read(method) ? RETRY_REPEATABLE : RETRY_NEVER, answer_p);
}

int auth_change(cli_t *cli, const char *method, const ProtobufCMessage *request, char *text)
{
    ProtobufCMessage *answer = NULL;
    int code = cli_connect(cli);
    if (code == EXIT_DONE) {
        code = auth_ask(cli, method, request, &etcdserverpb__auth_response__descriptor, &answer);
    }
    if (code != EXIT_DONE) {
        free(text);
        return code;
    }
    auth_view_t view = {.header = ((const Etcdserverpb__AuthResponse *)answer)->header,
                        .answer = answer};
    buf_text(&view.text, text);
    code = auth_view_print(cli, &view);
    free(text);
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

int auth_names(cli_t *cli, const char *method, const char *name,
               Etcdserverpb__AuthResponse **answer_p)
{
    Etcdserverpb__AuthRequest request = ETCDSERVERPB__AUTH_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    request.name = (char *)(uintptr_t)(name ? name : "");
    int code =
        auth_ask(cli, method, &request.base, &etcdserverpb__auth_response__descriptor, &answer);
    *answer_p = (Etcdserverpb__AuthResponse *)answer;
    return code;
}
