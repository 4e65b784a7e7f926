/* Any bytes as a configuration file: accepted or refused with a reason, never a crash or a leak. The same bytes also
 * choose lines as people write them, and such a file must mean the same however an editor saves it. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/yaml/yaml_setting.h"
#include "server/options/options.h"
#include "server/options/options_steps.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static slice_t input;

static char *read_input(const char *path, buf_t *content)
{
    (void)path;
    buf_append(content, input.data, input.len);
    return NULL;
}

static int load(slice_t content, options_t *options)
{
    input = content;
    char program[] = "quorald";
    char flag[] = "--config-file=input";
    char *argv[] = {program, flag, NULL};
    char *environment[] = {NULL};
    char *message = NULL;
    int code = options_parse(2, argv, environment, read_input, options, &message);
    assert(code == 0 || code == 1);
    assert(!message);
    return code;
}

/* The tools must find what the member finds, unless they say that they are in doubt. */
static void check_tools(slice_t content)
{
    flag_set_t flags;
    options_t options = {0};
    flag_set_init(&flags);
    char *error = options_parse_yaml(&flags, content, &options);
    yaml_setting_t dir = yaml_setting_find(content, "data-dir");
    yaml_setting_t secret = yaml_setting_find(content, "secret");
    if (!error) {
        assert(dir.doubt != YAML_SETTING_INVALID);
        assert(dir.doubt || strcmp(dir.value ? dir.value : "", flags.values[FLAG_DATA_DIR].text) == 0);
        assert(secret.is_present == flags.values[FLAG_SECRET].is_set);
    }
    free(secret.value);
    free(dir.value);
    free(error);
    options_deinit(&options);
    flag_set_deinit(&flags);
}

static void check_bytes(slice_t content)
{
    check_tools(content);
    options_t options = {0};
    if (load(content, &options) == 0) {
        assert(options.name && *options.name && options.data_dir && options.heartbeat_ms > 0);
        assert(options.listen_client.count > 0);
        bootstrap_t bootstrap;
        char *error = options_bootstrap(&options, NULL, &bootstrap);
        if (!error) {
            bytes_t *configuration = bootstrap_configuration(&bootstrap);
            assert(bytes_len(configuration) <= LIMIT_WAL_CONFIGURATION_BYTES);
            bytes_unref(&configuration);
        }
        bootstrap_deinit(&bootstrap);
        free(error);
    } else {
        assert(options.note_count > 0);
    }
    options_deinit(&options);
}

/* ---- the same file, saved in several ways ---- */

/* What is right, most of the time. */
static const char *const lines[] = {
    "name: m1\n",
    "Data-Dir: '/a b'\n",
    "heartbeat-interval: 100.0\n",
    "ELECTION-TIMEOUT: 1e+03 # much\n",
    "pre-vote:\tno\n",
    "log-outputs: [stderr, 'a\n  b']\n",
    "listen-client-urls: http://127.0.0.1:1\n",
    "socket-options:\n  Reuse-Port: yes\n",
    "\n# \xe2\x80\x9cx\xe2\x80\x9d\n\n",
    "initial-cluster-token: \"\xf0\x9f\x98\x80\\\n  x\"\n",
    "unknown: [1, {a: b}]\n",
    "Name: \xc3\xa4\n",
    "shared: &a {max-wals: &b 7, <<: {name: m2}}\n",
    "<<: [*a, {snapshot-count: *b}]\n",
    "peer-transport-security: {peer-client-cert-auth: true, log-level: info}\n",
    "initial-cluster: >\n  a=http://a:1,\n  b=http://b:1\n",
};
/* Two bytes choose one of each. */
static const char *const keys[] = {
    "name: ",
    "Data-Dir: ",
    "heartbeat-interval: ",
    "ELECTION-TIMEOUT: ",
    "pre-vote:\t",
    "log-outputs: ",
    "listen-client-urls: ",
    "client-transport-security:\n  ",
    "peer-transport-security:\n\t",
    "cert-file: ",
    "socket-options: ",
    "data_dir: ",
    "unknown: ",
    "# ",
    "  ",
    "",
};
static const char *const values[] = {
    "m1\n",
    "100.0\n",
    "1e+03 # much\n",
    "'\xc3\xa4'\n",
    "\"a\\tb\"\n",
    "\xe2\x80\x9cm1\xe2\x80\x9d\n",
    "\xc2\xa0x\n",
    "[stderr, 'a\n b']\n",
    "{reuse-port: yes}\n",
    "|\n  a\n  b\n",
    "\"open\n",
    "http://127.0.0.1:1\n",
    "\n",
    "\n---\n",
    "\n...\n",
    "\xf0\x9f\x98\x80 x\t\n",
};

static void compose(const uint8_t *data, size_t len, buf_t *out)
{
    enum { LINES_MAX = 6 };
    for (size_t i = 0; i + 2 < len && i < 3 * (len % LINES_MAX + 1); i += 3) {
        const char *line = lines[data[i + 1] % (sizeof lines / sizeof *lines)];
        const char *key = keys[data[i + 1] % (sizeof keys / sizeof *keys)];
        const char *value = values[data[i + 2] % (sizeof values / sizeof *values)];
        bool is_right = data[i] % 8 != 0;
        buf_append(out, is_right ? line : key, strlen(is_right ? line : key));
        buf_append(out, value, is_right ? 0 : strlen(value));
    }
}

typedef enum {
    SAVED_WITH_MARK,
    SAVED_BY_WINDOWS,
    SAVED_BY_OLD_MACS,
    SAVED_AS_UTF16,
    SAVED_COUNT
} saved_t;

/* The code point at *at, which is moved behind it; the text is valid. */
static uint32_t next_code(slice_t text, size_t *at)
{
    uint32_t first = text.data[(*at)++];
    int more = first < 0x80 ? 0 : first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
    uint32_t code = more ? first & (0x3fu >> more) : first;
    for (; more > 0; more--) {
        code = code << 6 | (text.data[(*at)++] & 0x3f);
    }
    return code;
}

static void put_unit(buf_t *out, uint32_t unit)
{
    buf_byte(out, (uint8_t)unit);
    buf_byte(out, (uint8_t)(unit >> 8));
}

static void save_as_utf16(slice_t text, buf_t *out)
{
    put_unit(out, 0xfeff);
    for (size_t at = 0; at < text.len;) {
        uint32_t code = next_code(text, &at);
        if (code >= 0x10000) {
            put_unit(out, 0xd800 + ((code - 0x10000) >> 10));
            code = 0xdc00 + ((code - 0x10000) & 0x3ff);
        }
        put_unit(out, code);
    }
}

static void save(slice_t text, saved_t how, buf_t *out)
{
    if (how == SAVED_AS_UTF16) {
        save_as_utf16(text, out);
        return;
    }
    if (how == SAVED_WITH_MARK) {
        buf_append(out, "\xef\xbb\xbf", 3);
    }
    for (size_t i = 0; i < text.len; i++) {
        bool is_end = text.data[i] == '\n' && how != SAVED_WITH_MARK;
        if (is_end) {
            buf_byte(out, '\r');
        }
        if (!is_end || how == SAVED_BY_WINDOWS) {
            buf_byte(out, text.data[i]);
        }
    }
}

static void assert_same(const options_t *a, const options_t *b)
{
    assert(a->note_count == b->note_count);
    for (size_t i = 0; i < a->note_count; i++) {
        assert(strcmp(a->notes[i].text, b->notes[i].text) == 0);
        assert(strcmp(a->notes[i].fields, b->notes[i].fields) == 0);
    }
    assert(a->heartbeat_ms == b->heartbeat_ms && a->election_ms == b->election_ms);
    assert(a->pre_vote == b->pre_vote && a->socket_reuse_port == b->socket_reuse_port);
    assert(!a->name == !b->name && (!a->name || strcmp(a->name, b->name) == 0));
    assert(!a->data_dir == !b->data_dir && (!a->data_dir || strcmp(a->data_dir, b->data_dir) == 0));
    assert(urls_equal(&a->listen_client, &b->listen_client));
}

static void check_lines(slice_t text)
{
    options_t plain = {0};
    int code = load(text, &plain);
    for (unsigned how = 0; how < SAVED_COUNT; how++) {
        buf_t saved = {0};
        options_t options = {0};
        save(text, (saved_t)how, &saved);
        check_tools(buf_slice(&saved));
        int other = load(buf_slice(&saved), &options);
        assert(other == code);
        assert_same(&plain, &options);
        options_deinit(&options);
        buf_deinit(&saved);
    }
    options_deinit(&plain);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len > LIMIT_CONFIG_FILE_BYTES) {
        return 0;
    }
    check_bytes(slice(data, len));
    buf_t text = {0};
    compose(data, len, &text);
    check_bytes(buf_slice(&text));
    check_lines(buf_slice(&text));
    buf_deinit(&text);
    return 0;
}
