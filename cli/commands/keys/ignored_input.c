#include "cli/commands/keys/ignored_input.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/text/go_quote.h"

enum { LOOKAHEAD_BYTES = 4096 };

void ignored_input_warn_put(const cli_t *cli, const strings_t *args, bool reads_file)
{
    char *key = go_quoted(args->items[0], strlen(args->items[0]));
    if (args->n > 2) {
        (void)fprintf(cli->err,
                      "Warning: put %s stores only the first of %zu words; put quotes around a "
                      "value that contains spaces\n",
                      key, args->n - 1);
    }
    if (args->n > 1 && !reads_file && args->items[1][0] == '@' &&
        access(args->items[1] + 1, F_OK) == 0) {
        (void)fprintf(cli->err,
                      "Warning: put %s stores the file's name; to store its content, run "
                      "`quoralctl put KEY < FILE`\n",
                      key);
    }
    free(key);
}

/* Never waits, because a script may keep its pipe open. A file's position is restored for its next reader. */
static bool has_more_text(FILE *in)
{
    int fd = fileno(in);
    int mode = fcntl(fd, F_GETFL);
    if (mode < 0 || isatty(fd) || fcntl(fd, F_SETFL, mode | O_NONBLOCK) != 0) {
        return false;
    }
    long position = ftell(in);
    int byte = ' ';
    for (size_t i = 0; i < LOOKAHEAD_BYTES && isspace(byte); i++) {
        byte = getc(in);
    }
    (void)fcntl(fd, F_SETFL, mode);
    if (position >= 0) {
        (void)fseek(in, position, SEEK_SET);
    }
    return byte != EOF && !isspace(byte);
}

void ignored_input_warn_txn(const cli_t *cli, const Etcdserverpb__TxnRequest *txn)
{
    if (txn->n_compare == 0 && txn->n_failure > 0) {
        (void)fputs("Warning: the requests after the second empty line did not run: they are for a "
                    "failed condition, and this transaction has no conditions\n",
                    cli->err);
    }
    if (has_more_text(cli->in)) {
        (void)fputs("Warning: the input after the third empty line was ignored: each empty line "
                    "ends one of a transaction's three parts\n",
                    cli->err);
    }
}
