/* member_config, with yaml_setting behind it. fuzz_options_yaml compares the latter with quorald on arbitrary input. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/prng.h"
#include "cli/member_config.h"
#include "server/options/options_steps.h"
#include "tests/support/test.h"

static member_config_t read_config(const char *variable, slice_t content)
{
    int fd = memfd_create("quorald.yaml", MFD_CLOEXEC);
    assert_int_equal(write(fd, content.data, content.len), content.len);
    static char setting[64];
    snprintf(setting, sizeof setting, "%s=/proc/self/fd/%d", variable, fd);
    member_config_t config;
    member_config_init(&config, (char *[]){setting, NULL});
    close(fd);
    return config;
}

TEST(every_form_that_the_member_accepts_is_read)
{
    static const char *const texts[] = {
        "secret: /s\ndata-dir: /d\n",
        "\xef\xbb\xbfsecret: /s\r\ndata-dir: /d\r\n",
        "\"secret\": \"/s\"\n'data-dir': '/d'\n",
        "  Secret : /s\n  data-dir:\n  data-dir: /d\n",
        "{\n\t\"secret\":\"/s\",\n\t\"name\":\"\\ud83d\\ude00\",\n\t\"data-dir\":\"\\/d\"\n}",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        member_config_t config =
            read_config(i % 2 ? "ETCD_CONFIG_FILE" : "QUORAL_CONFIG_FILE", slice_str(texts[i]));
        assert_true(config.has_secret);
        assert_null(config.flaw);
        assert_string_equal(config.data_dir, "/d");
        member_config_deinit(&config);
    }
}

TEST(a_broken_file_may_be_that_of_a_secured_member)
{
    member_config_t config = read_config("QUORAL_CONFIG_FILE", slice_str("a: [\nsecret: /s\n"));
    assert_true(config.has_secret);
    assert_string_equal(config.flaw, "it is not valid YAML");
    member_config_deinit(&config);
}

TEST(the_tools_find_what_the_member_finds_or_give_a_reason)
{
    static const char *const lines[] = {
        "data-dir: /a\n",      "Data-Dir: /b\n",           "data-dir:\n",
        "wal-dir: /w\n",       "wal-dir: ~\n",             "wal-dir: 'null'\n",
        "secret: /s\n",        "\"SECRET\": /s\n",         "# secret: /s\n",
        "name: |\n secret:\n", "<<: {secret: /m}\n",       "<<: [{name: a}, {data-dir: /m}]\n",
        "---\n",               "x: [{data-dir: /x}, y]\n", "name: 'a\nsecret: b'\n",
    };
    size_t certain = 0;
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        prng_t prng = {seed};
        buf_t text = {0};
        for (size_t n = 1 + prng_below(&prng, 4); n > 0; n--) {
            buf_text(&text, lines[prng_below(&prng, sizeof lines / sizeof *lines)]);
        }
        flag_set_t flags;
        options_t options = {0};
        flag_set_init(&flags);
        char *error = options_parse_yaml(&flags, buf_slice(&text), &options);
        member_config_t config = read_config("QUORAL_CONFIG_FILE", buf_slice(&text));
        assert_true(error || config.has_secret == flags.values[FLAG_SECRET].is_set);
        if (!error && !config.flaw) {
            assert_string_equal(config.data_dir, flags.values[FLAG_DATA_DIR].text);
            assert_string_equal(config.wal_dir ? config.wal_dir : "", flags.values[FLAG_WAL_DIR].text);
            certain++;
        }
        member_config_deinit(&config);
        free(error);
        options_deinit(&options);
        flag_set_deinit(&flags);
        buf_deinit(&text);
    }
    assert_true(certain > 50);
}
