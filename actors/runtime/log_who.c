#include "actors/runtime/log_who.h"

#include "base/json.h"

enum { NAME_LOGGED_BYTES = 128 };

void log_who(buf_t *fields, slice_t user, slice_t address)
{
    buf_text(fields, "\"user\":");
    buf_json_string(fields,
                    slice(user.data, user.len < NAME_LOGGED_BYTES ? user.len : NAME_LOGGED_BYTES));
    if (address.len) {
        buf_text(fields, ",\"remote\":");
        buf_json_string(fields, address);
    }
}
