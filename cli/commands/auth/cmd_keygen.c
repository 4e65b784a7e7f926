/* keygen: makes a pair of CURVE keys and writes it as two certificate files, as CZMQ's tools do: NAME for everybody,
 * NAME_secret for the owner. Asks no server. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/endpoints.h"
#include "cli/hints.h"
#include "cli/pki_files.h"
#include "net/zmtp/curve_certificate.h"
#include "net/urls.h"

static const flag_def_t keygen_flags[] = {
    {"name", 0, FLAG_STRING, "", "name to store in the key files; defaults to the file name"},
    {"peer-urls", 0, FLAG_STRING, "",
     "for a member's key pair: its advertised peer URLs, separated by commas"},
    {0},
};

/* ---- files ---- */

/* A new file and nothing but a new one: a key that is there is never lost. NULL, or why not, yours. */
static char *write_new(const char *path, mode_t mode, const buf_t *content)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0) {
        return xasprintf("%s: %s", path, strerror(errno));
    }
    size_t done = 0;
    bool failed = fchmod(fd, mode) != 0; /* whatever the umask is */
    while (!failed && done < content->len) {
        ssize_t n = write(fd, content->data + done, content->len - done);
        failed = n < 0 && errno != EINTR;
        done += n > 0 ? (size_t)n : 0;
    }
    failed = failed || fsync(fd) != 0;
    char *error = failed ? xasprintf("%s: %s", path, strerror(errno)) : NULL;
    if (close(fd) != 0 && !error) {
        error = xasprintf("%s: %s", path, strerror(errno));
    }
    if (error) {
        (void)unlink(path);
    }
    return error;
}

/* Both or none. */
static char *write_pair(const curve_certificate_t *pair, const char *path)
{
    buf_t open_text = {0};
    buf_t secret_text = {0};
    char *secret_path = xasprintf("%s_secret", path);
    buf_reserve(&secret_text, 4096); /* growing would leave copies of the key behind */
    curve_certificate_print(pair, false, &open_text);
    curve_certificate_print(pair, true, &secret_text);
    char *error = write_new(secret_path, 0600, &secret_text);
    if (!error) {
        error = write_new(path, 0644, &open_text);
        if (error) {
            (void)unlink(secret_path);
        }
    }
    buf_wipe(&secret_text);
    buf_deinit(&open_text);
    free(secret_path);
    return error;
}

/* ---- arguments ---- */

enum { TEXT_MAX = 1024 }; /* of a name or URLs: they stand in one line */

/* As members compare them: without what scripts leave around the URLs. */
static char *tidy_urls(const char *text)
{
    strings_t list = {0};
    strings_add(&list, text);
    endpoints_normalize(&list);
    char *urls = printer_join(list.items, list.n, ",");
    strings_deinit(&list);
    return urls;
}

static char *check_urls(cli_t *cli, const char *urls)
{
    char *error = NULL;
    bool more = *urls != '\0';
    while (more && !error) {
        size_t len = strcspn(urls, ",");
        char *item = xasprintf("%.*s", (int)len, urls);
        error = url_check(item);
        if (error) {
            hint_scheme(cli->err, item);
        }
        more = urls[len] != '\0';
        urls += len + more;
        free(item);
    }
    return error;
}

static char *check(cli_t *cli, const char *name, const char *urls)
{
    if (!curve_value_is_writable(name) || !curve_value_is_writable(urls)) {
        return xstrdup("--name and --peer-urls must be printable ASCII without quotes");
    }
    if (strlen(name) > TEXT_MAX || strlen(urls) > TEXT_MAX) {
        return xasprintf("--name and --peer-urls must be at most %d characters long", TEXT_MAX);
    }
    return check_urls(cli, urls);
}

static int run_keygen(cli_t *cli, const strings_t *args)
{
    if (args->n != 1 || args->items[0][0] == '\0') {
        return cli_fail(cli, EXIT_BAD_ARGS, "keygen command needs 1 argument: the file to write");
    }
    const char *path = args->items[0];
    const char *slash = strrchr(path, '/');
    const char *name = flags_string(&cli->flags, "name");
    const char *urls = flags_string(&cli->flags, "peer-urls");
    curve_certificate_t pair = {.name = xstrdup(*name   ? name
                                                : slash ? slash + 1
                                                        : path),
                                .peer_urls = tidy_urls(urls)};
    char *error = check(cli, pair.name, pair.peer_urls);
    if (!error) {
        error = pki_generate_curve(&pair);
    }
    if (!error) {
        error = write_pair(&pair, path);
    }
    int code = EXIT_DONE;
    if (error) {
        code = cli_fail(cli, EXIT_ERROR, "%s", error);
    } else {
        char text[CURVE_KEY_TEXT + 1];
        curve_key_encode(pair.public_key, text);
        fprintf(cli->out,
                "public key %s\n%s: public key (safe to share)\n%s_secret: secret key (keep it "
                "private)\n",
                text, path, path);
    }
    free(error);
    curve_certificate_deinit(&pair);
    return code;
}

const command_t command_keygen = {
    .name = "keygen",
    .arguments = "<file>",
    .summary = "Generates a CURVE key pair for encrypted ZeroMQ connections",
    .text =
        "Generates a CURVE key pair, which encrypts and authenticates ZeroMQ connections. The\n"
        "public key is written to <file>, and the secret key to <file>_secret, which only you can\n"
        "read. Existing files are never overwritten.",
    .group = GROUP_UTILITY,
    .is_own = true,
    .flags = keygen_flags,
    .run = run_keygen,
};
