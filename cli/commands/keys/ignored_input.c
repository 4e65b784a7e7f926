#include "cli/commands/keys/ignored_input.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/go_quote.h"

enum { LOOKAHEAD_BYTES = 4096, LOOKAHEAD_MS = 250 };

/* A directory does not count, so that a value such as @types does not depend on the working directory's folders. */
static bool names_file(const char *value)
{
    struct stat status;
    return value[0] == '@' && stat(value + 1, &status) == 0 && !S_ISDIR(status.st_mode);
}

int ignored_input_check_put(cli_t *cli, const strings_t *args, const char *line)
{
    /* A line of a txn has no standard input, so quotes are its only way to write such text. */
    const bool is_quoted = line && (strstr(line, "\"@") || strstr(line, "'@"));
    const int code = line ? EXIT_INVALID_INPUT : EXIT_BAD_ARGS;
    char *key = go_quoted(args->items[0], strlen(args->items[0]));
    int result = EXIT_DONE;
    if (args->n > 2) {
        result = cli_fail(cli, code,
                          "put %s takes one value, but got %zu words; put quotes around a value "
                          "that contains spaces",
                          key, args->n - 1);
    } else if (args->n == 2 && !is_quoted && names_file(args->items[1])) {
        result = cli_fail(cli, code,
                          "put %s does not read @FILE; to store the file's content, run "
                          "`quoralctl put KEY <FILE`, and to store the text itself, %s",
                          key, line ? "put it in quotes" : "pipe it to `quoralctl put KEY`");
    }
    free(key);
    return result;
}

/* Waits only briefly for the end of the input, because a script may keep its pipe open until it has the response. */
static bool has_more_text(FILE *in)
{
    int fd = fileno(in);
    int mode = fcntl(fd, F_GETFL);
    if (mode < 0 || isatty(fd) || fcntl(fd, F_SETFL, mode | O_NONBLOCK) != 0) {
        return false;
    }
    int byte = ' ';
    for (size_t i = 0; i < LOOKAHEAD_BYTES && isspace(byte); i++) {
        byte = getc(in);
        if (byte == EOF && ferror(in) && errno == EAGAIN &&
            poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, LOOKAHEAD_MS) > 0) {
            clearerr(in);
            byte = ' ';
        }
    }
    (void)fcntl(fd, F_SETFL, mode);
    return byte != EOF && !isspace(byte);
}

int ignored_input_check_txn(cli_t *cli, const Etcdserverpb__TxnRequest *txn)
{
    if (txn->n_compare == 0 && txn->n_failure > 0) {
        return cli_fail(cli, EXIT_INVALID_INPUT,
                        "the requests after the second empty line would never run, because the "
                        "transaction has no condition that could fail; remove that empty line");
    }
    if (has_more_text(cli->in)) {
        return cli_fail(cli, EXIT_INVALID_INPUT,
                        "the input continues after the third empty line, which ends the "
                        "transaction; write an empty line only after each of its three parts");
    }
    return EXIT_DONE;
}
