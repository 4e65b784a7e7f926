/* cli flags, environment and words: command lines in, values and messages out. */
#include <stdlib.h>
#include <string.h>

#include "cli/commands/commands.h"
#include "cli/endpoints.h"
#include "cli/environment.h"
#include "cli/flags.h"
#include "cli/go_csv.h"
#include "cli/commands/keys/words.h"
#include "tests/support/test.h"

static const flag_def_t defs[] = {
    {"interactive", 'i', FLAG_BOOL, "false", ""},
    {"rev", 0, FLAG_INT, "0", ""},
    {"write-out", 'w', FLAG_STRING, "simple", ""},
    {"command-timeout", 0, FLAG_DURATION, "5s", ""},
    {"endpoints", 0, FLAG_STRINGS, "127.0.0.1:2379", ""},
    {0},
};

/* Of other commands. */
static const flag_def_t other_defs[] = {
    {"native-endpoints", 0, FLAG_STRING, "", ""},
    {0},
};

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

/* Words separated by spaces; what flags_parse makes of them. */
static int parse(const char *line, flags_t *flags, strings_t *args, char **error_p)
{
    strings_t words = {0};
    char *copy = strdup(line);
    for (char *word = strtok(copy, " "); word != NULL; word = strtok(NULL, " ")) {
        strings_add(&words, word);
    }
    free(copy);
    flags_add(flags, defs);
    int rc = flags_parse(flags, words.items, words.n, args, error_p);
    strings_deinit(&words);
    return rc;
}

TEST(every_way_to_write_a_flag)
{
    static const char *const lines[] = {
        "a b -i --rev=5 --write-out json",
        "--rev 5 a -w json -i b",
        "-iw json a --rev=0x5 b",
        "-iwjson a b --rev +5",
        "a -w=json b --interactive --rev 05",
        "-w json --interactive=true --rev 5 -- a b",
    };
    for (size_t i = 0; i < COUNT(lines); i++) {
        flags_t flags = {0};
        strings_t args = {0};
        char *error = NULL;
        assert_int_equal(parse(lines[i], &flags, &args, &error), 0);
        assert_true(flags_bool(&flags, "interactive"));
        assert_int_equal(flags_int(&flags, "rev"), 5);
        assert_string_equal(flags_string(&flags, "write-out"), "json");
        assert_int_equal(flags_duration_ns(&flags, "command-timeout"), 5000000000LL);
        assert_false(flags_changed(&flags, "command-timeout"));
        assert_true(flags_changed(&flags, "rev"));
        assert_int_equal(args.n, 2);
        assert_string_equal(args.items[0], "a");
        assert_string_equal(args.items[1], "b");
        flags_deinit(&flags);
        strings_deinit(&args);
    }
}

TEST(wrong_flags_are_named)
{
    static const struct {
        const char *line;
        const char *error;
    } cases[] = {
        {"--nosuch", "unknown flag: --nosuch"},
        {"--nosuch=5", "unknown flag: --nosuch"},
        {"-x", "unknown shorthand flag: 'x' in -x"},
        {"-ixy", "unknown shorthand flag: 'x' in -x***"},
        {"--rev", "flag needs an argument: --rev"},
        {"-iw", "flag needs an argument: 'w' in -w"},
        {"---x", "bad flag syntax: ---x"},
        {"--=x", "bad flag syntax: --=x"},
        {"--rev=x", "invalid argument \"x\" for \"--rev\" flag: strconv.ParseInt: parsing \"x\": "
                    "invalid syntax"},
        {"--interactive=maybe", "invalid argument \"maybe\" for \"-i, --interactive\" flag: "
                                "strconv.ParseBool: parsing \"maybe\": invalid syntax"},
        {"--command-timeout=5", "invalid argument \"5\" for \"--command-timeout\" flag: time: "
                                "missing unit in duration \"5\""},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        flags_t flags = {0};
        strings_t args = {0};
        char *error = NULL;
        assert_int_equal(parse(cases[i].line, &flags, &args, &error), FLAGS_ERROR);
        assert_string_equal(error, cases[i].error);
        free(error);
        flags_deinit(&flags);
        strings_deinit(&args);
    }
}

TEST(lists_replace_the_default_and_grow)
{
    flags_t flags = {0};
    strings_t args = {0};
    char *error = NULL;
    assert_int_equal(parse("--endpoints a,b --endpoints c", &flags, &args, &error), 0);
    const strings_t *list = flags_strings(&flags, "endpoints");
    assert_int_equal(list->n, 3);
    assert_string_equal(list->items[0], "a");
    assert_string_equal(list->items[2], "c");
    flags_deinit(&flags);
    assert_int_equal(parse("--endpoints=", &flags, &args, &error), 0);
    assert_int_equal(flags_strings(&flags, "endpoints")->n, 0);
    flags_deinit(&flags);
    assert_int_equal(parse("a --help --rev 1", &flags, &args, &error), FLAGS_HELP);
    flags_deinit(&flags);
    strings_deinit(&args);
}

/* As etcdctl 3.7.1 does it. */
TEST(lists_may_have_quotes)
{
    static const struct {
        const char *text;
        const char *items; /* with bars between them */
        const char *error;
    } cases[] = {
        {"a,b", "a|b", NULL},
        {"\"a\",\"b\"", "a|b", NULL},
        {"\"a,b\"", "a,b", NULL},
        {"\"a\"\"b\"", "a\"b", NULL},
        {"\"\"", "", NULL},
        {",a,", "|a|", NULL},
        {"a\"b", NULL, "parse error on line 1, column 2: bare \" in non-quoted-field"},
        {" \"a\"", NULL, "parse error on line 1, column 2: bare \" in non-quoted-field"},
        {"a:1,\"b:2", NULL,
         "parse error on line 1, column 9: extraneous or missing \" in quoted-field"},
        {"\"a\"x,b", NULL,
         "parse error on line 1, column 3: extraneous or missing \" in quoted-field"},
        {"\"a\"\",b", NULL,
         "parse error on line 1, column 7: extraneous or missing \" in quoted-field"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        strings_t items = {0};
        char joined[32] = "";
        char *error = go_csv_split(cases[i].text, &items);
        for (size_t k = 0; k < items.n && error == NULL; k++) {
            strcat(strcat(joined, k > 0 ? "|" : ""), items.items[k]);
        }
        assert_string_equal(error != NULL ? error : joined,
                            error != NULL ? cases[i].error : cases[i].items);
        free(error);
        strings_deinit(&items);
    }
}

TEST(endpoints_are_what_is_named)
{
    static const char *const lists[] = {"a:1,b:2",     "a:1,,b:2,",     ",a:1 , b:2",
                                        "'a:1','b:2'", "\"a:1,b:2\"\r", "'a:1,b:2'",
                                        "a:1\nb:2\n",  "\"a:1\", 'b:2'"};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        strings_t list = {0};
        strings_add(&list, lists[i]);
        endpoints_normalize(&list);
        assert_int_equal(list.n, 2);
        assert_string_equal(list.items[0], "a:1");
        assert_string_equal(list.items[1], "b:2");
        strings_deinit(&list);
    }
    strings_t nothing = {0};
    strings_add(&nothing, " , ,''");
    endpoints_normalize(&nothing);
    assert_int_equal(nothing.n, 0);
    strings_deinit(&nothing);
}

/* Applies the environment to `line`; the error or NULL. `warnings_p` gets what was warned about. */
static char *apply(const char *line, char *const *env, flags_t *flags, char **warnings_p)
{
    strings_t args = {0};
    char *error = NULL;
    size_t size = 0;
    assert_int_equal(parse(line, flags, &args, &error), 0);
    strings_deinit(&args);
    FILE *err = open_memstream(warnings_p, &size);
    const flag_def_t *const tables[] = {defs, other_defs, NULL};
    error = environment_apply(flags, tables, env, false, err);
    fclose(err);
    return error;
}

TEST(the_environment_sets_flags)
{
    char json[] = "ETCDCTL_WRITE_OUT=json";
    char own[] = "QUORALCTL_REV=7";
    char api[] = "ETCDCTL_API=3";
    char empty[] = "ETCDCTL_COMMAND_TIMEOUT=";
    char strange[] = "ETCDCTL_STRANGE=1";
    char others[] = "QUORALCTL_NATIVE_ENDPOINTS=x";
    char *env[] = {json, own, api, empty, strange, others, NULL};
    flags_t flags = {0};
    char *warnings = NULL;
    assert_null(apply("x", env, &flags, &warnings));
    assert_string_equal(flags_string(&flags, "write-out"), "json");
    assert_int_equal(flags_int(&flags, "rev"), 7);
    assert_string_equal(warnings, "Warning: unrecognized environment variable ETCDCTL_STRANGE\n");
    free(warnings);
    flags_deinit(&flags);
}

TEST(two_variables_may_say_the_same)
{
    char one[] = "ETCDCTL_ENDPOINTS=a,b";
    char other[] = "QUORALCTL_ENDPOINTS=\"a\",b";
    char rev[] = "ETCDCTL_REV=8";
    char hex[] = "QUORALCTL_REV=0x8";
    char json[] = "ETCDCTL_WRITE_OUT=json";
    char own[] = "QUORALCTL_WRITE_OUT=json";
    char *env[] = {one, other, rev, hex, json, own, NULL};
    flags_t flags = {0};
    char *warnings = NULL;
    assert_null(apply("x", env, &flags, &warnings));
    assert_int_equal(flags_strings(&flags, "endpoints")->n, 2);
    assert_int_equal(flags_int(&flags, "rev"), 8);
    free(warnings);
    flags_deinit(&flags);
}

TEST(conflicts_with_the_environment_are_errors)
{
    char etcdctl[] = "ETCDCTL_REV=7";
    char own[] = "QUORALCTL_REV=8";
    char wrong[] = "QUORALCTL_REV=x";
    char old_api[] = "ETCDCTL_API=2";
    char *both[] = {etcdctl, own, NULL};
    char *one[] = {etcdctl, NULL};
    char *bad[] = {wrong, NULL};
    char *old[] = {old_api, NULL};
    static const char *const beginnings[] = {
        "conflicting environment variable ETCDCTL_REV is shadowed by the command line flag --rev",
        "conflicting environment variables: QUORALCTL_ and ETCDCTL_ both set --rev",
        "invalid value \"x\" for QUORALCTL_REV: strconv.ParseInt",
        "ETCDCTL_API=2: only version 3",
    };
    char **environments[] = {one, both, bad, old};
    const char *lines[] = {"--rev 1", "x", "x", "x"};
    for (size_t i = 0; i < 4; i++) {
        flags_t flags = {0};
        char *warnings = NULL;
        char *error = apply(lines[i], environments[i], &flags, &warnings);
        assert_non_null(error);
        assert_memory_equal(error, beginnings[i], strlen(beginnings[i]));
        free(error);
        free(warnings);
        flags_deinit(&flags);
    }
}

TEST(lines_are_split_into_words)
{
    static const struct {
        const char *line;
        const char *words; /* joined by | */
    } cases[] = {
        {"put a b", "put|a|b"},
        {"  put\ta   b ", "put|a|b"},
        {"put \"two words\" 'single \"q\"'", "put|two words|single \"q\""},
        {"put \"tab\\t\\x41\" x", "put|tab\tA|x"},
        {"a'b' c\"d\"", "a'b'|c\"d\""},
        {"put 'open a", "put|open|a"},
        {"", ""},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        strings_t words = {0};
        char joined[128] = "";
        assert_true(words_split(cases[i].line, &words));
        for (size_t k = 0; k < words.n; k++) {
            strcat(strcat(joined, k > 0 ? "|" : ""), words.items[k]);
        }
        assert_string_equal(joined, cases[i].words);
        strings_deinit(&words);
    }
    strings_t words = {0};
    assert_false(words_split("put \"\\q\"", &words));
    strings_deinit(&words);
}

TEST(compares_are_parsed)
{
    Etcdserverpb__Compare *compare = malloc(sizeof *compare);
    etcdserverpb__compare__init(compare);
    assert_null(words_parse_compare("val(\"k\\x00y\") != \"v\"", compare));
    assert_int_equal(compare->key.len, 3);
    assert_int_equal(compare->result, ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL);
    assert_int_equal(compare->target, ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE);
    assert_memory_equal(compare->value.data, "v", 1);
    etcdserverpb__compare__free_unpacked(compare, NULL);
    compare = malloc(sizeof *compare);
    etcdserverpb__compare__init(compare);
    assert_null(words_parse_compare("lease(\"k\") = \"1f\"", compare));
    assert_int_equal(compare->lease, 31);
    etcdserverpb__compare__free_unpacked(compare, NULL);
}

TEST(wrong_compares_are_explained)
{
    static const struct {
        const char *line;
        const char *error;
    } cases[] = {
        {"mod", "malformed comparison: mod"},
        {"mod(\"a\") >", "malformed comparison: mod(\"a\") >; got mod(\"a\") > \"\""},
        {"x(\"a\") > \"1\"", "malformed comparison: x(\"a\") > \"1\" (unknown target x)"},
        {"mod(\"a\") ~ \"1\"", "malformed comparison: mod(\"a\") ~ \"1\" (unknown operator ~)"},
        {"mod(\"a\") > \"x\"", "invalid txn compare request: mod(\"a\") > \"x\""},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        Etcdserverpb__Compare *compare = malloc(sizeof *compare);
        etcdserverpb__compare__init(compare);
        char *error = words_parse_compare(cases[i].line, compare);
        assert_non_null(error);
        assert_string_equal(error, cases[i].error);
        free(error);
        etcdserverpb__compare__free_unpacked(compare, NULL);
    }
}

static void expect_command(const char *word, const char *name)
{
    char *args[] = {(char *)(uintptr_t)word};
    command_path_t path;
    strings_t rest = {0};
    char *error = NULL;
    int rc = command_find(&command_root, NULL, args, 1, &path, &rest, &error);
    assert_int_equal(rc, name == NULL);
    assert_true(rc || strcmp(command_last(&path)->name, name) == 0);
    free(error);
    strings_deinit(&rest);
}

/* A script that has mistyped one must not go on as if it had been done. */
TEST(unknown_commands_of_own_groups_are_errors)
{
    char *args[] = {(char *)(uintptr_t) "service", (char *)(uintptr_t) "drian"};
    command_path_t path;
    strings_t rest = {0};
    char *error = NULL;
    assert_int_equal(command_find(&command_root, NULL, args, 2, &path, &rest, &error), 1);
    assert_string_equal(error, "unknown command \"drian\" for \"quoralctl service\"\n\n"
                               "Did you mean this?\n\tdrain\n");
    free(error);
    strings_deinit(&rest);
    rest = (strings_t){0};
    args[0] = (char *)(uintptr_t) "member";
    assert_int_equal(command_find(&command_root, NULL, args, 2, &path, &rest, &error), 0);
    strings_deinit(&rest);
}

/* They mean what they mean to etcdctl, whatever there is beside its commands. */
TEST(names_may_be_cut_short)
{
    expect_command("comp", NULL); /* compaction, completion */
    expect_command("compa", "compaction");
    expect_command("r", "role");
    expect_command("s", "snapshot");
    expect_command("re", "restore");
    expect_command("k", "keygen");
}
