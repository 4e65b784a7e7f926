/* Fuzzes sizes and durations. A text with a unit must never also be a plain number, whose meaning would change. */
#include <assert.h>
#include <stdlib.h>

#include "base/text/go_value.h"
#include "base/text/units.h"
#include "base/xalloc.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xasprintf("%.*s", (int)size, size ? (const char *)data : "");
    int64_t value = -1;
    bool has_unit = units_parse_size(text, &value) || units_parse_duration(text, 1000, &value);
    assert(has_unit == (value >= 0));
    bool is_plain = go_parse_int(text, 0, &value) == NULL;
    assert(!has_unit || !is_plain);
    free(text);
    return 0;
}
