/* dir_permissions: a data directory that other users can access gets a warning. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/xalloc.h"
#include "server/storage/dir_permissions_shell.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

/* Returns the log output for a directory. The caller frees it. */
static char *logged_for(const char *dir, char *log_path)
{
    char *outputs[] = {log_path};
    log_options_t options = {.level = LEVEL_INFO, .outputs = outputs, .output_count = 1};
    log_t *log = NULL;
    assert_null(log_open(&options, &log));
    dir_permissions_check("data-dir", dir, log);
    log_close(&log);
    char *text = xcalloc(1, 4096);
    FILE *file = fopen(log_path, "r");
    assert_non_null(file);
    (void)!fread(text, 1, 4095, file);
    fclose(file);
    assert_int_equal(remove(log_path), 0);
    return text;
}

TEST(test_modes)
{
    static const struct {
        mode_t mode;
        const char *warning; /* NULL = no warning */
    } cases[] = {
        {0700, NULL},
        {0500, NULL},
        {0755, "\"mode\":\"0755\""},
        {0750, "\"mode\":\"0750\""},
        {0701, "\"mode\":\"0701\""},
        {02770, "\"mode\":\"2770\""},
    };
    char *dir = tmpdir_new();
    char *log_path = xasprintf("%s.log", dir);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(chmod(dir, cases[i].mode), 0);
        char *text = logged_for(dir, log_path);
        if (cases[i].warning) {
            assert_non_null(strstr(text, "\"level\":\"warn\""));
            assert_non_null(strstr(text, dir));
            assert_non_null(strstr(text, cases[i].warning));
        } else {
            assert_string_equal(text, "");
        }
        free(text);
    }
    free(log_path);
    tmpdir_destroy(&dir);
}

TEST(test_missing_directory_gets_no_warning)
{
    char *parent = tmpdir_new();
    char *dir = xasprintf("%s/missing", parent);
    char *log_path = xasprintf("%s/log", parent);
    char *text = logged_for(dir, log_path);
    assert_string_equal(text, "");
    free(text);
    free(log_path);
    free(dir);
    tmpdir_destroy(&parent);
}
