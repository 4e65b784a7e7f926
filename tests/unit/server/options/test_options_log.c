/* The flags for logging and for HTTP ports. Errors have the texts of etcd 3.7.1, and missing features get a warning. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options.h"
#include "tests/support/test.h"

enum { FLAGS_MAX = 8 };

static char *read_file(const char *path, buf_t *content)
{
    (void)path;
    (void)content;
    return xstrdup("no file");
}

/* `flags` ends with NULL. */
static int run(const char *const *flags, options_t *options)
{
    char *argv[FLAGS_MAX + 2] = {(char[]){"quorald"}};
    char *environment[] = {NULL};
    char *message = NULL;
    int argc = 1;
    for (; flags[argc - 1]; argc++) {
        assert_true(argc <= FLAGS_MAX);
        argv[argc] = xstrdup(flags[argc - 1]);
    }
    *options = (options_t){0};
    int code = options_parse(argc, argv, environment, read_file, options, &message);
    assert_null(message);
    for (int i = 1; i < argc; i++) {
        free(argv[i]);
    }
    return code;
}
#define RUN(options, ...) run((const char *const[]){__VA_ARGS__, NULL}, options)

static void assert_refused(options_t *options, int code, const char *reason)
{
    assert_int_equal(code, 1);
    char *expected = xasprintf("\"error\":\"%s", reason);
    const char *fields = options->notes[options->note_count - 1].fields;
    if (strncmp(fields, expected, strlen(expected)) != 0) {
        fail_msg("%s instead of %s", fields, expected);
    }
    free(expected);
    options_deinit(options);
}

static bool has_warning(const options_t *options, const char *text)
{
    for (size_t i = 0; i < options->note_count; i++) {
        if (strstr(options->notes[i].text, text)) {
            return options->notes[i].level == LEVEL_WARN;
        }
    }
    return false;
}

TEST(rotation_is_for_one_file)
{
    static const char reason[] =
        "--log-outputs requires a single file path when --log-rotate-config-json is defined";
    options_t options;
    assert_refused(&options, RUN(&options, "--enable-log-rotation"), reason);
    assert_refused(&options, RUN(&options, "--enable-log-rotation", "--log-outputs=stdout"),
                   reason);
    assert_refused(&options, RUN(&options, "--enable-log-rotation", "--log-outputs=/a,/b"), reason);
    assert_int_equal(RUN(&options, "--enable-log-rotation", "--log-outputs=/a,stderr"), 0);
    assert_true(options.log.rotates);
    assert_int_equal(options.log.rotation.size_max, 100 << 20);
    options_deinit(&options);
    assert_int_equal(RUN(&options, "--enable-log-rotation", "--log-outputs=stdout,stderr"), 0);
    assert_false(options.log.rotates); /* etcd accepts this */
    assert_true(has_warning(&options, "--enable-log-rotation has no effect"));
    options_deinit(&options);
}

TEST(the_rotation_configuration_needs_rotation_enabled)
{
    options_t options;
    assert_int_equal(RUN(&options, "--log-rotation-config-json=nonsense"), 0);
    assert_false(options.log.rotates);
    assert_true(has_warning(&options, "has no effect without --enable-log-rotation"));
    options_deinit(&options);
    assert_refused(&options,
                   RUN(&options, "--enable-log-rotation", "--log-outputs=/a",
                       "--log-rotation-config-json=nonsense"),
                   "--log-rotation-config-json: improperly formatted log rotation config: ");
    assert_int_equal(RUN(&options, "--enable-log-rotation", "--log-outputs=/a",
                         "--log-rotation-config-json={\"maxsize\": 7, \"size\": 1}"),
                     0);
    assert_int_equal(options.log.rotation.size_max, 7 << 20);
    assert_true(has_warning(&options, "unknown keys are ignored"));
    options_deinit(&options);
}

TEST(http_can_have_a_port_of_its_own)
{
    options_t options;
    assert_int_equal(RUN(&options, "--listen-client-http-urls=http://127.0.0.1:2389"), 0);
    assert_int_equal(options.listen_client_http.count, 1);
    options_deinit(&options);
    assert_refused(&options, RUN(&options, "--listen-client-http-urls=http://localhost:2379"),
                   "--listen-client-http-urls: cannot listen on http://localhost:2379: address "
                   "already in use by this member for --listen-client-urls");
    assert_refused(&options, RUN(&options, "--listen-client-http-urls=https://localhost:1"),
                   "TLS key/cert (--cert-file, --key-file) must be provided for client url "
                   "https://localhost:1 with HTTPS scheme");
    assert_refused(&options, RUN(&options, "--listen-client-http-urls=http://example.com:1"),
                   "--listen-client-http-urls: expected IP in URL for binding");
}

TEST(the_threshold_for_slow_requests_is_configurable)
{
    options_t options;
    assert_int_equal(RUN(&options, "--name=a"), 0);
    assert_int_equal(options.warning_unary_request_us, 300000);
    options_deinit(&options);
    assert_int_equal(RUN(&options, "--warning-unary-request-duration=1s"), 0);
    assert_int_equal(options.warning_unary_request_us, 1000000);
    options_deinit(&options);
}
