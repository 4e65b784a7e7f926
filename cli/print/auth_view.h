/* auth_view: a response of the Auth service, prepared for printing in every output format. */
#pragma once

#include "base/buf.h"
#include "cli/print/printer.h"
#include "etcd/auth.pb-c.h"

struct auth_view {
    buf_t text; /* the complete output for -w simple */
    const Etcdserverpb__ResponseHeader *header;
    const ProtobufCMessage *answer;
    /* The remaining fields are optional parts of the response. */
    const char *list_name; /* JSON name of the list: "roles" or "users" */
    char *const *names;
    size_t names_n;
    Etcdserverpb__AuthPermission *const *permissions;
    size_t permissions_n;
    bool has_no_fields; /* etcdctl does not support -w fields for it */
};
