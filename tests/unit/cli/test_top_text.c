/* top: the order of rows, the layout on terminals of any size, and names that are not safe to print. */
#include <jansson.h>
#include <stdlib.h>

#include "base/prng.h"
#include "cli/commands/performance/top_text.h"
#include "cli/print/screen_text.h"
#include "cli/screen.h"
#include "tests/support/test.h"

enum { ROWS = 3 };

typedef struct {
    Quoral__TopResponse top;
    Quoral__Load total, loads[ROWS];
    Quoral__TopEntry entries[ROWS], *rows[ROWS];
    Quoral__TopMember members[2], *member_list[2];
    Quoral__PrefixSize size, *size_list[1];
} sample_t;

static ProtobufCBinaryData binary(char *text)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)text, .len = strlen(text)};
}

/* A client with many small requests, one with a single expensive request, and a watcher. */
static void sample_init(sample_t *self)
{
    *self = (sample_t){
        .total = {.requests = 2001, .written_bytes = 99000, .time_us = 2000000, .watch_events = 70},
        .loads = {{.requests = 2000, .written_bytes = 98970, .time_us = 60000},
                  {.requests = 1, .written_bytes = 30, .time_us = 1939000},
                  {.read_bytes = 12345678, .time_us = 1000, .watch_events = 70}},
        .members = {{.id = 0xab, .name = "m1", .missing = ""},
                    {.name = "m2", .missing = "it cannot be reached"}},
        .member_list = {&self->members[0], &self->members[1]},
        .size = {.prefix = binary("/jobs/"), .bytes = 999600},
        .size_list = {&self->size},
        .top = {.window_ms = 10000, .total = &self->total, .n_members = 2, .members = self->member_list,
                .n_users = ROWS, .users = self->rows, .n_largest_prefixes = 1,
                .largest_prefixes = self->size_list},
    };
    char *names[ROWS] = {"modest", "cleanup", "watcher"};
    for (size_t i = 0; i < ROWS; i++) {
        self->entries[i] = (Quoral__TopEntry){.name = binary(names[i]), .load = &self->loads[i], .user = "",
                                              .client = "10.0.0.7:51234", .prefix = binary(i == 1 ? "/jobs/" : "")};
        self->rows[i] = &self->entries[i];
    }
}

static char *text_of(sample_t *sample, top_layout_t layout)
{
    buf_t out = {0};
    top_sort(&sample->top, layout.sort);
    top_text(&out, &sample->top, &layout);
    return buf_take_text(&out);
}

static void expect_part(sample_t *sample, top_layout_t layout, const char *part)
{
    char *text = text_of(sample, layout);
    if (!strstr(text, part)) {
        fail_msg("\"%s\" is missing from:\n%s", part, text);
    }
    free(text);
}

TEST(one_expensive_request_comes_before_many_cheap_ones)
{
    sample_t sample;
    sample_init(&sample);
    char *text = text_of(&sample, (top_layout_t){.limit = 10});
    assert_string_equal(text,
        "1 of 2 members, last 10s, by time\n"
        "m2 is not included: it cannot be reached\n"
        "CLUSTER          SHARE TIME/S REQ/S READ/S WRITE/S EVENTS/S\n"
        "total             100%  200ms   200      0   9.9kB      7.0\n"
        "\n"
        "USER             SHARE TIME/S REQ/S READ/S WRITE/S EVENTS/S  PREFIX  CONNECTION\n"
        "cleanup            97%  194ms   0.1      0    3.0B        0  /jobs/  10.0.0.7:51234\n"
        "modest              3%  6.0ms   200      0   9.9kB        0  -       10.0.0.7:51234\n"
        "watcher             0%  100us     0  1.2MB       0      7.0  -       10.0.0.7:51234\n"
        "\n"
        "LARGEST PREFIX    SIZE\n"
        "/jobs/           1.0MB\n");
    free(text);
}

TEST(the_limit_keeps_the_leaders_of_the_chosen_measure)
{
    static const char *const leaders[TOP_BY_COUNT] = {"cleanup", "modest", "watcher", "modest", "watcher"};
    for (top_sort_t measure = 0; measure < TOP_BY_COUNT; measure++) {
        sample_t sample;
        sample_init(&sample);
        char *text = text_of(&sample, (top_layout_t){.sort = measure, .limit = 1});
        for (size_t i = 0; i < ROWS; i++) {
            const char *name = (const char *)sample.entries[i].name.data;
            assert_int_equal(strstr(text, name) != NULL, strcmp(name, leaders[measure]) == 0);
        }
        free(text);
    }
}

TEST(names_are_escaped_and_contain_no_spaces)
{
    sample_t sample;
    sample_init(&sample);
    locale_t utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    /* NOLINTNEXTLINE(misc-misleading-bidirectional): must be escaped */
    sample.entries[1].name = binary("\033[2J a\\\n\xc2\x9b\xff\xe2\x80\xae键");
    sample.entries[1].is_truncated = true;
    expect_part(&sample, (top_layout_t){.limit = 1, .locale = utf8},
                "\n\\x1b[2J\\x20a\\x5c\\x0a\\xc2\\x9b\\xff\\xe2\\x80\\xae键... ");
    expect_part(&sample, (top_layout_t){.limit = 1}, "\\xae\\xe9\\x94\\xae... ");
    expect_part(&sample, (top_layout_t){.limit = 1, .is_hex = true}, "  \\x2f\\x6a\\x6f\\x62\\x73\\x2f  10.0");
    freelocale(utf8);
}

TEST(a_long_name_keeps_both_ends)
{
    sample_t sample;
    sample_init(&sample);
    sample.entries[1].name = binary("/registry/pods/kube-system/a-very-long-name-1234");
    expect_part(&sample, (top_layout_t){.limit = 1, .columns = 80, .lines = 24}, "\n/registry...name-1234 ");
}

TEST(long_keys_and_prefixes_do_not_push_out_the_prefix_column)
{
    sample_t sample;
    sample_init(&sample);
    const top_layout_t layout = {.limit = 1, .columns = 80, .lines = 24};
    sample.size.prefix = binary("/registry/pods/kube-system/a-very-long-name-1234/");
    sample.entries[1].prefix = binary("/registry/pods/");
    expect_part(&sample, layout, "  /registry/pods/\n");
    sample.entries[1].prefix = sample.size.prefix;
    expect_part(&sample, layout, "  /registr...me-1234/\n");
}

TEST(the_cause_is_that_of_the_sorted_measure)
{
    sample_t sample;
    sample_init(&sample);
    Quoral__TopCause cause = {.measure = "requests", .user = "", .client = "h:2", .prefix = binary("/web/")};
    sample.entries[1].n_causes = 1;
    sample.entries[1].causes = (Quoral__TopCause *[]){&cause};
    expect_part(&sample, (top_layout_t){.limit = ROWS, .sort = TOP_BY_WRITTEN}, "/jobs/  10.0.0.7:51234\n");
    expect_part(&sample, (top_layout_t){.limit = ROWS, .sort = TOP_BY_REQUESTS}, "/web/   h:2\n");
}

TEST(figures_from_too_few_samples_are_marked)
{
    sample_t sample;
    sample_init(&sample);
    sample.top.resolution = &(Quoral__Load){.read_bytes = 100000, .time_us = 1000};
    expect_part(&sample, (top_layout_t){.limit = ROWS}, "100%  200ms   200      0   9.9kB");
    expect_part(&sample, (top_layout_t){.limit = ROWS}, "3%  6.0ms   200     ~0   9.9kB        0");
    expect_part(&sample, (top_layout_t){.limit = ROWS}, "0% ~100us     0  1.2MB       0");
}

TEST(json_has_text_for_users_and_base64_for_keys)
{
    sample_t sample;
    buf_t out = {0};
    sample_init(&sample);
    sample.entries[0].name = binary("a\x7f\xc2\x9b\xff");
    top_json(&out, &sample.top, TOP_BY_TIME, 1, true);
    char *text = buf_take_text(&out);
    assert_non_null(strstr(text, "\"members\":[{\"id\":\"ab\",\"name\":\"m1\""));
    assert_non_null(strstr(text, "\"users\":[{\"name\":\"a\\u007f\\u009b\\ufffd\",\"is_truncated\":false,"));
    assert_non_null(strstr(text, "\"keys\":[],\"largest_prefixes\":[{\"prefix\":\"L2pvYnMv\",\"bytes\":999600}]}\n"));
    assert_null(strstr(text, "cleanup"));
    free(text);
}

static char *random_text(prng_t *prng)
{
    static const char *const pieces[] = {"a", "/", " ", "\033[2J", "\n", "\r", "\x7f", "\xc2\x9b", "\xff", "\xe9\x94",
                                         /* NOLINTNEXTLINE(misc-misleading-bidirectional): must be escaped */
                                         "键", "e\xcc\x81", "\xf0\x9f\x98\x80", "\xe2\x80\xae"};
    buf_t text = {0};
    for (uint64_t n = prng_below(prng, 40); n > 0; n--) {
        buf_text(&text, pieces[prng_below(prng, sizeof pieces / sizeof *pieces)]);
    }
    return buf_take_text(&text);
}

static void expect_fit(char *text, const top_layout_t *layout)
{
    size_t lines = 0;
    for (char *end = NULL; (end = strchr(text, '\n')); text = end + 1, lines++) {
        slice_t line = slice(text, (size_t)(end - text));
        if (slice_starts_with(line, slice_str(SCREEN_REVERSE))) {
            line = slice_skip(line, strlen(SCREEN_REVERSE));
            line.len -= strlen(SCREEN_PLAIN);
        }
        buf_t again = {0};
        screen_escape(&again, line, "", layout->locale);
        assert_true(slice_equal(buf_slice(&again), line));
        assert_true(screen_width(line, layout->locale) <= layout->columns);
        buf_deinit(&again);
    }
    assert_string_equal(text, "");
    assert_in_range(lines, 1, layout->lines);
}

TEST(any_response_fits_any_terminal_without_control_characters)
{
    locale_t utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    prng_t prng = {1};
    for (int round = 0; round < 500; round++) {
        sample_t sample;
        char *texts[4];
        sample_init(&sample);
        for (size_t i = 0; i < 4; i++) {
            texts[i] = random_text(&prng);
        }
        sample.entries[0].name = sample.entries[1].prefix = sample.size.prefix = binary(texts[0]);
        sample.entries[0].user = sample.members[1].name = texts[1];
        sample.entries[1].client = sample.members[1].missing = texts[2];
        sample.entries[2].load = NULL;
        sample.loads[0].read_bytes = prng_next(&prng) >> prng_below(&prng, 64);
        sample.top.window_ms = (uint32_t)prng_below(&prng, 3);
        sample.top.total = round % 2 ? NULL : sample.top.total;
        sample.top.n_keys = ROWS;
        sample.top.keys = sample.rows;
        top_layout_t layout = {.sort = (top_sort_t)prng_below(&prng, TOP_BY_COUNT), .limit = ROWS,
                               .locale = round % 3 ? utf8 : (locale_t)0, .trouble = slice_str(texts[3]),
                               .columns = 1 + prng_below(&prng, 140), .lines = 1 + prng_below(&prng, 30)};
        char *text = text_of(&sample, layout);
        expect_fit(text, &layout);
        free(text);

        buf_t out = {0};
        top_json(&out, &sample.top, layout.sort, ROWS, false);
        json_t *json = json_loadb((char *)out.data, out.len, JSON_DECODE_INT_AS_REAL, NULL);
        assert_non_null(json);
        json_decref(json);
        buf_deinit(&out);
        for (size_t i = 0; i < 4; i++) {
            free(texts[i]);
        }
    }
    freelocale(utf8);
}
