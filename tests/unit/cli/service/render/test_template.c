/* template: files for proxies, from a template and what instances have registered. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/service/render/template.h"
#include "cli/service/render/value.h"
#include "messages/limits.h"
#include "messages/services/instance_set.h"
#include "tests/support/test.h"

static const quoral_metadata_t zone_a[] = {{"zone", "a"}, {"title", "Größe \"2\"; x"}};
static const quoral_metadata_t zone_b[] = {{"zone", "b"}};

static const quoral_instance_t resize[] = {
    {.name = "w1",
     .address = "tcp://10.0.0.7:5555",
     .weight = 2,
     .metadata = zone_a,
     .metadata_n = 2},
    {.name = "w2", .address = "10.0.0.8:80", .weight = 1000, .metadata = zone_b, .metadata_n = 1},
    {.name = "w3", .address = "[fd00::1]:80", .weight = 1, .state = QUORAL_DRAINING},
    {.name = "w4",
     .address = "http://w4:81/x",
     .weight = 500,
     .state = (quoral_instance_state_t)INSTANCE_SET_SUSPECT},
    {.name = "w5", .address = "10.0.0.9:80", .weight = 0},
};

/* Returns the output followed by the list of omitted instances, or the error. The caller frees it. */
static char *fill_with(const char *text, const quoral_instance_t *items, size_t n)
{
    char *error = NULL;
    template_t *template = template_parse(slice_str(text), &error);
    if (!template) {
        return error;
    }
    template_instances_t services[2] = {{items, n}, {NULL, 0}};
    buf_t out = {0};
    buf_t left_out = {0};
    assert_int_equal(template_fill(template, services, &out, &left_out), 0);
    buf_append(&out, left_out.data, left_out.len);
    buf_deinit(&left_out);
    template_destroy(&template);
    return buf_take_text(&out);
}

static void check(const char *text, const char *expected)
{
    char *got = fill_with(text, resize, sizeof resize / sizeof *resize);
    assert_string_equal(got, expected);
    free(got);
}

TEST(a_section_is_written_for_each_instance_that_gets_work)
{
    check("a\n  {{#service resize}}\n  {{name}} {{address}};\n  {{/service}}  \nb\n",
          "a\n  w1 tcp://10.0.0.7:5555;\n  w2 10.0.0.8:80;\n  w4 http://w4:81/x;\nb\n");
    check("{{#service resize}}{{name}},{{/service}}", "w1,w2,w4,");
}

TEST(states_and_metadata_choose)
{
    check("{{#service resize ready draining}}{{name}} {{/service}}", "w1 w2 w3 ");
    check("{{#service resize zone=a}}{{name}} {{/service}}", "w1 ");
    check("{{#service resize ready suspect zone=b}}{{name}} {{/service}}", "w2 ");
    check("{{#service resize}}{{name}}{{#state suspect}} backup{{/state}} {{/service}}",
          "w1 w2 w4 backup ");
    check("{{#service resize}}{{#metadata.zone}}{{metadata.zone}}{{/metadata.zone}}"
          "{{^metadata.zone b a}}-{{/metadata.zone}} {{/service}}",
          "a b - ");
}

TEST(there_is_a_text_for_a_service_without_instances)
{
    check("{{^service resize}}nobody{{/service}}.", ".");
    check("{{^service resize unready}}nobody{{/service}}.", "nobody.");
    check("{{#service resize}}{{/service}}{{#service other}}x{{/service}}{{^service other}}no "
          "{{/service}}.",
          "no .");
}

TEST(addresses_are_split)
{
    check("{{#service resize ready draining}}{{ip}}={{host}} {{port}},{{/service}}",
          "10.0.0.7=10.0.0.7 5555,10.0.0.8=10.0.0.8 80,[fd00::1]=[fd00::1] 80,");
    check("{{#service resize suspect}}{{host}}:{{port}}{{/service}}", "w4:81");
}

TEST(addresses_mean_the_same_as_in_dns_and_prometheus_targets)
{
    static const char *const cases[][3] = {
        {"http://10.0.0.3/", "10.0.0.3", "80"}, {"https://web.test/api", "web.test", "443"},
        {"http://u:1@web:2/", "web", "2"},      {"web.test.:80", "web.test.", "80"},
        {"fd00::7", "[fd00::7]", ""},           {"ipc://socket", "", ""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const quoral_instance_t instance = {.address = cases[i][0]};
        char buffer[VALUE_BYTES];
        assert_string_equal(value_read(&(value_t){.kind = VALUE_HOST}, &instance, buffer), cases[i][1]);
        assert_string_equal(value_read(&(value_t){.kind = VALUE_PORT}, &instance, buffer), cases[i][2]);
    }
}

TEST(weights_are_scaled_to_what_the_reader_takes)
{
    check("{{#service resize}}{{weight}} {{/service}}", "2 1000 500 ");
    check("{{#service resize}}{{weight 256}} {{/service}}", "1 256 128 ");
    check("{{#service resize}}{{weight 1000}} {{/service}}", "2 1000 500 ");
}

TEST(json_takes_any_text)
{
    check("[{{#service resize zone=a}}{{between ,}}{\"t\":{{metadata.title json}}}{{/service}}]",
          "[{\"t\":\"Größe \\\"2\\\"; x\"}]");
    check("[{{#service resize}}{{between ,}}{{address json}}{{/service}}]",
          "[\"tcp://10.0.0.7:5555\",\"10.0.0.8:80\",\"http://w4:81/x\"]");
}

TEST(an_instance_without_a_plain_value_is_omitted_everywhere)
{
    static const char *const addresses[] = {
        "10.0.0.1:80;\nevil on;",
        "10.0.0.1:80 backup",
        "10.0.0.1",
        "0.0.0.0:80",
        "[::]:80",
        "unix:80",
        "0:80",
        "127.1:80",
        "[::1:80",
        "[::1]80",
        "a b:80",
        "$host:80",
        "10.0.0.1:0",
        "10.0.0.1:65536",
        "10.0.0.1:-1",
        "-x:80",
        "10.0.0.1:80#:90",
        "::1",
        "a{:80",
        "10.0.0.1:080808",
    };
    for (size_t i = 0; i < sizeof addresses / sizeof *addresses; i++) {
        const quoral_instance_t items[] = {
            {.name = "bad", .address = addresses[i], .weight = 1},
            {.name = "good", .address = "10.0.0.2:80", .weight = 1},
        };
        char *got = fill_with("{{#service x}}{{name}} {{/service}}\n"
                              "{{#service x}}{{host}}:{{port}}{{/service}}\n",
                              items, 2);
        bool is_fine = strcmp(addresses[i], "10.0.0.1:80#:90") == 0;
        const char *expected =
            is_fine ? "bad good \n10.0.0.1:8010.0.0.2:80\n"
                    : "good \n10.0.0.2:80\nx/bad is skipped: its address has no usable ";
        assert_memory_equal(got, expected, strlen(expected));
        free(got);
    }
}

TEST(what_is_registered_stays_one_word)
{
    static const char *const texts[] = {"a b",  "a;b", "a\nb",  "\"a\"", "'a'", "a\\b",
                                        "$a",   "a{b", "a#b",   "-a",    "~a",  "..",
                                        "a/..", "",    "a\x01", "ä"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        quoral_metadata_t metadata = {"m", texts[i]};
        quoral_instance_t item = {
            .name = "w", .address = "x", .weight = 1, .metadata = &metadata, .metadata_n = 1};
        char *got = fill_with(
            "{{#service x}}{{metadata.m}}{{/service}}{{^service x}}-{{/service}}\n", &item, 1);
        assert_memory_equal(got, "-\nx/w is skipped: its metadata \"m\" is ", 38);
        free(got);
    }
}

TEST(mistakes_name_their_line)
{
    static const char *const cases[][2] = {
        {"a\n{{#service x}}\n{{adress}}{{/service}}",
         "line 3: \"adress\" is not a property of an instance"},
        {"{{host}}", "line 1: \"host\" is a property of an instance, so it must be between {{#service NAME}} and "
                     "{{/service}}"},
        {"{{^service x}}{{host}}{{/service}}", "line 1: \"host\" is a property of an instance, so it must be between "
                                               "{{#service NAME}} and {{/service}}"},
        {"\n{{#service x}}\n\n", "line 2: \"service\" opens a section that is never closed"},
        {"{{#service x}}\n{{#port}}\n{{/service}}",
         "line 3: \"service\" closes a section that is not the innermost open one"},
        {"{{/service}}",
         "line 1: \"service\" closes a section that is not the innermost open one"},
        {"{{#service}}", "line 1: \"service\" needs a valid service name"},
        {"{{#service a/b}}", "line 1: \"service\" needs a valid service name"},
        {"{{#service a}}{{#service b}}", "line 1: \"service\" cannot be nested in another section"},
        {"{{#service a redy}}", "line 1: \"redy\" is neither a state nor a NAME=VALUE metadata filter"},
        {"x\n{{#service a\n}}", "line 2: \"{{\" has no closing }} on the same line"},
        {"{{#service a}}{{{host}}}",
         "line 1: \"{{{\" has one brace too many; put a space between a literal brace and a tag"},
        {"{{#service a}}{{weight 0}}", "line 1: \"0\" is not a valid maximum weight: use 1 to 1000000"},
        {"{{#service a}}{{host json x}}", "line 1: \"json\" is not allowed here"},
        {"{{#service a}}{{host html}}", "line 1: \"html\" is not allowed here"},
        {"{{ }}", "line 1: \"{{}}\" is an empty tag"},
        {"{{between ,}}",
         "line 1: \"between\" needs a separator without spaces, and must be inside {{#service NAME}}"},
        {"a\n{{! nothing }}\n", "the template has no {{#service NAME}} section"},
        {"a\x01", "line 1: there is a control character (U+0001)"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        check(cases[i][0], cases[i][1]);
    }
}

TEST(quoted_names_are_errors)
{
    static const char *const cases[][2] = {
        {"{{#service \"resize\"}}", "\"resize\""},
        {"{{^service 'resize'}}", "'resize'"},
        {"{{#service `resize`}}", "`resize`"},
        {"{{#service “resize”}}", "“resize”"},
        {"{{#service \\\"resize\\\"}}", "\\\"resize\\\""},
        {"{{#service \"resize}}", "\"resize"},
        {"{{#service resize \"ready\"}}", "\"ready\""},
        {"{{#service resize \"zone\"=a}}", "\"zone\"=a"},
        {"{{#service resize 'zone=a'}}", "'zone=a'"},
        {"{{#service resize}}{{metadata.\"zone\"}}", "\"zone\""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *error = xasprintf("line 1: remove the quotation marks from %s: names in a "
                                "template are not quoted",
                                cases[i][1]);
        check(cases[i][0], error);
        free(error);
    }
    check("{{^service resize owner=o'brien}}nobody{{/service}}", "nobody");
    check("{{#service resize ready}}{{between \",\"}}{{name}}{{/service}}", "w1\",\"w2");
}

TEST(a_value_matches_with_or_without_its_quotation_marks)
{
    static const quoral_metadata_t metadata[] = {
        {"zone", "\"a\""}, {"size", "15\""}, {"pin", "=1"}};
    const quoral_instance_t item = {
        .name = "w", .address = "w:1", .weight = 1, .metadata = metadata, .metadata_n = 3};
    char *text =
        fill_with("{{#service x zone=\"a\" size=15\" pin==1}}{{name}}{{/service}}", &item, 1);
    assert_string_equal(text, "w");
    free(text);
    check("{{#service resize zone=\"a\"}}{{name}}{{/service}}", "w1");
    check("{{#service resize}}{{#state 'suspect'}}{{name}}{{/state}}{{/service}}", "w4");
    check("{{#service resize}}{{#metadata.zone “a” \"b\"}}{{name}}{{/metadata.zone}}{{/service}}",
          "w1w2");
    check("{{#service resize zone=\"eu west\"}}",
          "line 1: \"zone=\\\"eu\" starts a value with a space, which a template cannot match");
    check("{{#service resize}}{{#metadata.zone 'eu west'}}",
          "line 1: \"'eu\" starts a value with a space, which a template cannot match");
}

TEST(templates_with_a_useless_word_keep_working)
{
    check("{{#service resize}}{{#metadata.zone == a}}{{name}}{{/metadata.zone}}{{/service}}", "w1");
    check("{{#service resize}}{{#state draining or suspect}}{{name}}{{/state}}{{/service}}", "w4");
    check("{{#service resize}}{{#port 80 || 81}}{{name}}{{/port}}{{/service}}", "w2w4");
}

TEST(conditions_that_can_never_match_get_a_warning)
{
    static const char *const cases[][2] = {
        {"zone==a}}", "\"zone==a\" is not of the form NAME=VALUE; there are no other operators"},
        {"zone!=a}}", "\"zone!=a\" is not of the form NAME=VALUE; there are no other operators"},
        {"=a}}", "\"=a\" is not of the form NAME=VALUE; there are no other operators"},
        {"zone=a ready zone=b}}",
         "\"zone=b\" contradicts an earlier filter: an instance must match all of them"},
        {"}}{{#state Ready}}{{/state}}",
         "\"Ready\" is not a state: use ready, unready, draining or suspect, separated by spaces"},
        {"}}{{^state ready,suspect}}{{/state}}",
         "\"ready,suspect\" is not a state: use ready, unready, "
         "draining or suspect, separated by spaces"},
        {"}}{{#metadata.zone != a}}{{/metadata.zone}}",
         "\"!=\" is a value here, not an operator: list the values that match, separated by "
         "spaces"},
        {"}}{{#metadata.zone=a}}{{/metadata.zone=a}}",
         "\"metadata.zone=a\" needs a space instead of the equals sign"},
        {"}}{{#port 80,443}}{{/port}}", "\"80,443\" is not a number"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char *text = xasprintf("{{#service resize %s{{/service}}", cases[i][0]);
        char *warning = xasprintf("line 1: %s\n", cases[i][1]);
        char *error = NULL;
        template_t *template = template_parse(slice_str(text), &error);
        assert_null(error);
        buf_t out = {0};
        template_warn(template, &(template_instances_t){resize, 2}, &out);
        assert_true(slice_starts_with(buf_slice(&out), slice_str(warning)));
        buf_deinit(&out);
        template_destroy(&template);
        free(warning);
        free(text);
    }
    check("{{#service resize zone=b zone=b}}{{#port 80 443}}{{name}}{{/port}}{{/service}}", "w2");
    check("{{#service resize zone=}}{{name}}{{/service}}", "w4");
}

TEST(services_and_filters_that_match_nothing_get_a_warning)
{
    char *error = NULL;
    template_t *template =
        template_parse(slice_str("{{#service resize unready zone=a}}{{/service}}\n"
                                 "{{#service resize state=ready}}{{/service}}\n"
                                 "{{^service resize zone=c}}{{/service}}\n"
                                 "{{#service $NAME zone=a}}{{/service}}\n"),
                       &error);
    const template_instances_t services[2] = {{resize, sizeof resize / sizeof *resize}, {NULL, 0}};
    buf_t out = {0};
    template_warn(template, services, &out);
    char *text = buf_take_text(&out);
    assert_string_equal(text, "the service $NAME has no registered instances\n"
                              "line 2: no instance of resize has the metadata \"state=ready\"\n");
    free(text);
    template_destroy(&template);
}

TEST(a_text_has_an_end)
{
    buf_t text = {0};
    buf_text(&text, "{{#service x}}");
    for (size_t i = 0; i < 1000; i++) {
        buf_text(&text, "0123456789012345678901234567890123456789");
    }
    buf_text(&text, "{{/service}}");
    char *error = NULL;
    template_t *template = template_parse(buf_slice(&text), &error);
    size_t n = LIMIT_RENDERED_BYTES / 40000 + 2;
    quoral_instance_t *items = xcalloc(n, sizeof *items);
    for (size_t i = 0; i < n; i++) {
        items[i] = resize[0];
    }
    buf_t left_out = {0};
    buf_clear(&text);
    assert_int_equal(template_fill(template, &(template_instances_t){items, n}, &text, &left_out),
                     1);
    free(items);
    buf_deinit(&text);
    template_destroy(&template);
}
