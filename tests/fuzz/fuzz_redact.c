/* Fuzzes redact. Whatever surrounds a URL's password, it must not be shown. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/redact.h"
#include "base/xalloc.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xasprintf("%.*s", (int)size, size ? (const char *)data : "");
    free(redact_unknown_in(redact_in(xstrdup(text), text, "place"), text));
    char *list = xasprintf("%s,http://user:hunter2@host:1,%s", text, text);
    char *shown = redact(list);
    assert(redact_check_addresses(list));
    assert(strstr(text, "hunter2") || !strstr(shown, "hunter2"));
    free(shown);
    free(list);
    free(text);
    return 0;
}
