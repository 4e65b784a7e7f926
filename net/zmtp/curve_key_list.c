#include "net/zmtp/curve_key_list.h"

#include <stdlib.h>

#include "base/text/utf8.h"
#include "base/xalloc.h"

static bool is_user(slice_t name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] < ' ' || name.data[i] == 0x7f) {
            return false;
        }
    }
    return name.len <= CURVE_KEY_LIST_USER_MAX && utf8_is_valid(name);
}

/* Returns NULL, or what is wrong with the line. */
static const char *parse_line(slice_t line, curve_key_list_t *list)
{
    /* A key may begin with "#", but it never contains a space. */
    if (line.len == 0 || slice_equal(line, slice_str("#")) ||
        slice_starts_with(line, slice_str("# "))) {
        return NULL;
    }
    curve_listed_key_t item;
    if (line.len < CURVE_KEY_TEXT + 2 || line.data[CURVE_KEY_TEXT] != ' ' ||
        !curve_key_decode(slice(line.data, CURVE_KEY_TEXT), item.key)) {
        return "expected a public key (40 characters of Z85), a space and a user name";
    }
    item.user = slice_skip(line, CURVE_KEY_TEXT + 1);
    if (!is_user(item.user)) {
        return "a user name must be at most 255 bytes of UTF-8 without control characters";
    }
    if (curve_key_list_find(list, item.key)) {
        return "this key is already listed";
    }
    if (list->count == LIMIT_CURVE_FILES) {
        return "too many keys";
    }
    list->items = xgrow(list->items, &list->capacity, list->count + 1, sizeof *list->items);
    list->items[list->count++] = item;
    return NULL;
}

char *curve_key_list_parse(slice_t text, curve_key_list_t *out)
{
    *out = (curve_key_list_t){0};
    if (text.len > CURVE_KEY_LIST_BYTES_MAX) {
        return xasprintf("the file is larger than %d bytes", CURVE_KEY_LIST_BYTES_MAX);
    }
    if (text.len == 0 || text.data[text.len - 1] != '\n') {
        return xstrdup("the file is incomplete: it must end with a line break");
    }
    for (size_t number = 1; text.len > 0; number++) {
        size_t len = (size_t)((const uint8_t *)memchr(text.data, '\n', text.len) - text.data);
        bool is_crlf = len > 0 && text.data[len - 1] == '\r';
        const char *why = parse_line(slice(text.data, len - is_crlf), out);
        if (why) {
            return xasprintf("line %zu: %s", number, why);
        }
        text = slice_skip(text, len + 1);
    }
    return NULL;
}

void curve_key_list_deinit(curve_key_list_t *self)
{
    free(self->items);
    *self = (curve_key_list_t){0};
}

const curve_listed_key_t *curve_key_list_find(const curve_key_list_t *self,
                                              const uint8_t key[CURVE_KEY_BYTES])
{
    for (size_t i = 0; i < self->count; i++) {
        if (memcmp(self->items[i].key, key, CURVE_KEY_BYTES) == 0) {
            return &self->items[i];
        }
    }
    return NULL;
}

void curve_key_list_print(const curve_listed_key_t *item, buf_t *out)
{
    char key[CURVE_KEY_TEXT + 1];
    curve_key_encode(item->key, key);
    buf_printf(out, "%s %.*s\n", key, (int)item->user.len, (const char *)item->user.data);
}
