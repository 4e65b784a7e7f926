/* gateway_tls: the warning about the server's own certificate. */
#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/gateway_tls_shell.h"
#include "base/xalloc.h"
#include "tests/support/certificates.h"
#include "tests/support/test.h"
#include "tests/support/tmpdir.h"

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

static tls_files_t *open_files(const char *dir, int days)
{
    char *error = NULL;
    char *certificate = xasprintf("%s/crt", dir);
    char *key = xasprintf("%s/key", dir);
    identity_t server = identity_new("server", NULL, "IP:127.0.0.1", days);
    write_file(certificate, server.certificate);
    write_file(key, server.key);
    tls_files_t *files = tls_files_new(&(tls_paths_t){.certificate = certificate, .key = key},
                                       &(tls_cfg_t){.is_server = true}, &error);
    assert_non_null(files);
    identity_deinit(&server);
    free(certificate);
    free(key);
    return files;
}

static void keep(void *context, log_level_t level, actor_id_t actor, const char *text,
                 const log_field_t *fields)
{
    (void)actor;
    (void)fields;
    assert_int_equal(level, LEVEL_WARN);
    buf_printf(context, "%s\n", text);
}

static void assert_logged_at_start(int days, const char *expected)
{
    buf_t logged = {0};
    gateway_tls_t tls;
    char *dir = tmpdir_new();
    tls_files_t *files = open_files(dir, days);
    gateway_tls_init(&tls, &(gateway_tls_cfg_t){.files = files, .log = keep, .log_context = &logged});
    char *text = buf_take_text(&logged);
    assert_string_equal(text, expected);
    free(text);
    tls_files_destroy(&files);
    tmpdir_destroy(&dir);
}

TEST(an_expired_certificate_is_logged_at_startup)
{
    assert_logged_at_start(
        -1, "this server's certificate has expired: connections that verify it will fail\n");
    assert_logged_at_start(5, "");
}
