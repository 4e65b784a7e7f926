/* Any text as --join: it is refused with a reason, or it means the same after being written out in full. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "server/options/founders.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static void check_round_trip(const urls_t *urls, char *const *names)
{
    buf_t list = {0};
    for (size_t i = 0; i < urls->count; i++) {
        buf_printf(&list, "%s%s%s%s", i ? "," : "", names[i], *names[i] ? "=" : "",
                   urls->items[i].text);
    }
    char *text = buf_take_text(&list);
    urls_t again = {0};
    char **names_again = NULL;
    char *error = founders_parse(text, "https", &again, &names_again);
    assert(!error && urls_equal(urls, &again));
    for (size_t i = 0; i < urls->count; i++) {
        assert(strcmp(names[i], names_again[i]) == 0);
        assert(!*names[i] || founders_find_name(urls, names, names[i]) == &urls->items[i]);
    }
    founders_deinit(&again, &names_again);
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    char *text = xstrndup(data, len);
    urls_t urls = {0};
    char **names = NULL;
    char *error = founders_parse(text, "http", &urls, &names);
    assert(error ? urls.count == 0 : urls.count > 0 && urls.count <= LIMIT_MEMBERS);
    if (!error) {
        check_round_trip(&urls, names);
    }
    founders_deinit(&urls, &names);
    free(error);
    free(text);
    return 0;
}
