/* Fuzzes the parser of the query of /v3/services. */
#include "actors/gateway/web/services_query.h"
#include "messages/limits.h"
#include "messages/services/instance_set.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The input is tried as the whole query, and as the value of each parameter. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const starts[] = {"", "name=", "search=", "name=a&state=", "offset=", "limit="};
    for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
        buf_t text = {0};
        services_query_t query;
        buf_text(&text, starts[i]);
        buf_append(&text, data, size);
        if (!services_query_read(buf_slice(&text), &query) &&
            (query.limit > LIMIT_SERVICES_ROWS || query.offset > 999999999 ||
             strlen(query.search) > SERVICES_QUERY_TEXT_MAX || (query.name[0] && !instance_is_name(query.name)) ||
             query.state < SERVICES_QUERY_ANY_STATE || query.state > INSTANCE_SET_SUSPECT)) {
            __builtin_trap();
        }
        buf_deinit(&text);
    }
    return 0;
}
