/* A random document with anchors and aliases has the same events as that document with every alias written out. */
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/prng.h"
#include "base/xalloc.h"
#include "messages/yaml/yaml_events.h"
#include "tests/support/test.h"

enum { ANCHORS_MAX = 8, DEPTH_MAX = 3 };

typedef struct {
    prng_t prng;
    buf_t short_form, long_form;
    size_t begin[ANCHORS_MAX],
        end[ANCHORS_MAX]; /* in long_form; end is 0 until the value is complete */
    size_t anchors;
} document_t;

static void append_to_both(document_t *self, const char *text)
{
    buf_text(&self->short_form, text);
    buf_text(&self->long_form, text);
}

static void append_value(document_t *self, unsigned depth)
{
    size_t alias = prng_next(&self->prng) % (2 * (size_t)ANCHORS_MAX);
    if (alias < self->anchors && self->end[alias] != 0) {
        char *value = xstrndup(self->long_form.data + self->begin[alias],
                               self->end[alias] - self->begin[alias]);
        buf_printf(&self->short_form, "*a%zu ", alias);
        buf_text(&self->long_form, value);
        free(value);
        return;
    }
    size_t anchor = self->anchors;
    bool is_anchored = anchor < ANCHORS_MAX && prng_next(&self->prng) % 2 == 0;
    if (is_anchored) {
        buf_printf(&self->short_form, "&a%zu ", anchor);
        self->begin[self->anchors++] = self->long_form.len;
    }
    if (depth == DEPTH_MAX || prng_next(&self->prng) % 4 == 0) {
        static const char *const scalars[] = {"a", "'b'", "7", "\"\""};
        append_to_both(self, scalars[prng_next(&self->prng) % 4]);
    } else {
        bool is_list = prng_next(&self->prng) % 2 == 0;
        append_to_both(self, is_list ? "[" : "{");
        for (uint64_t left = prng_next(&self->prng) % 4; left > 0; left--) {
            append_to_both(self, is_list ? "" : "k: ");
            append_value(self, depth + 1);
            append_to_both(self, ", ");
        }
        append_to_both(self, is_list ? "]" : "}");
    }
    if (is_anchored) {
        self->end[anchor] = self->long_form.len;
    }
}

TEST(an_alias_stands_for_the_events_of_its_anchor)
{
    for (uint64_t seed = 1; seed <= 500; seed++) {
        document_t document = {.prng = {seed}};
        append_value(&document, 0);
        yaml_events_t *with_aliases = yaml_events_new(buf_slice(&document.short_form));
        yaml_events_t *written_out = yaml_events_new(buf_slice(&document.long_form));
        yaml_item_t expected = {0};
        while (expected.type != YAML_STREAM_END_EVENT) {
            yaml_item_t item;
            assert_null(yaml_events_next(with_aliases, &item));
            assert_null(yaml_events_next(written_out, &expected));
            assert_int_equal(item.type, expected.type);
            assert_int_equal(item.is_plain, expected.is_plain);
            assert_string_equal(item.text ? item.text : "", expected.text ? expected.text : "");
        }
        yaml_events_destroy(&with_aliases);
        yaml_events_destroy(&written_out);
        buf_deinit(&document.short_form);
        buf_deinit(&document.long_form);
    }
}
