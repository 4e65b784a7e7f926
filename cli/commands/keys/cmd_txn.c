/* txn: compares, requests if they hold, requests if they don't; each part ends with an empty line. */
#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/text/redact.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/commands/keys/ignored_input.h"
#include "cli/commands/keys/put_ttl.h"
#include "cli/applied.h"
#include "cli/hints.h"
#include "cli/input.h"
#include "cli/kv_requests.h"
#include "cli/commands/keys/words.h"

static const flag_def_t txn_flags[] = {
    {"interactive", 'i', FLAG_BOOL, "false", "prompt for each part of the transaction"},
    {0},
};

static void prompt(cli_t *cli, const char *text)
{
    if (flags_bool(&cli->flags, "interactive")) {
        fprintf(cli->out, "%s\n", text);
        fflush(cli->out);
    }
}

/* Without the space around it, and without the byte-order mark that a file may begin with. */
static void trim(char *line, size_t size)
{
    static const char space[] = " \t\r\n\v\f";
    char *begin = line;
    line[size] = 0;
    if (strncmp(begin, "\xef\xbb\xbf", 3) == 0) {
        begin += 3;
    }
    begin += strspn(begin, space);
    size = strlen(begin);
    while (size > 0 && strchr(space, begin[size - 1]) != NULL) {
        size--;
    }
    memmove(line, begin, size);
    line[size] = 0;
}

/* What a transaction may still use before it is too large to send. */
typedef struct {
    size_t text_bytes, request_bytes;
} txn_budget_t;

static txn_budget_t new_budget(const cli_t *cli)
{
    const size_t escape_bytes = strlen("\\U00000001"); /* the longest way to write one byte */
    size_t max = input_request_bytes_max(cli);
    return (txn_budget_t){max < SIZE_MAX / escape_bytes ? max * escape_bytes : SIZE_MAX, max};
}

/* Charges a condition or request. Returns 0 or an exit code. */
static int charge(cli_t *cli, txn_budget_t *budget, const ProtobufCMessage *part)
{
    size_t bytes = protobuf_c_message_get_packed_size(part);
    if (bytes > budget->request_bytes) {
        return input_fail(cli, "the transaction", EFBIG);
    }
    budget->request_bytes -= bytes;
    return EXIT_DONE;
}

/* 0, or an exit code when the input ends before its end, is too long or is not text. */
static int read_line(cli_t *cli, txn_budget_t *budget, char **line_p)
{
    buf_t text = {0};
    int error = input_read_line(cli->in, budget->text_bytes, &text);
    size_t size = text.len;
    char *line = buf_take_text(&text);
    if (error != 0) {
        free(line);
        return input_fail(cli, "the transaction", error);
    }
    budget->text_bytes -= size;
    if (size == 0 || line[size - 1] != '\n') {
        free(line);
        fputs("Warning: the transaction is incomplete: each of its three parts must end with "
              "an empty line, and each line with a newline\n",
              cli->err);
        return cli_fail(cli, EXIT_INVALID_INPUT, "EOF");
    }
    if (memchr(line, 0, size) != NULL) {
        free(line);
        return cli_fail(cli, EXIT_INVALID_INPUT,
                        "the transaction is not text; if it is UTF-16, save it as UTF-8");
    }
    if (!utf8_is_valid(slice((const uint8_t *)line, size))) {
        fputs(
            "Warning: the transaction is not valid UTF-8; keys and values are used byte for byte\n",
            cli->err);
    }
    trim(line, size);
    *line_p = line;
    return 0;
}

/* Reports an error that repeats the line, as etcdctl does, unless the line has a key's value. Takes the error. */
static int refuse_line(cli_t *cli, const char *line, char *error)
{
    size_t len = strcspn(line, " \t)");
    bool is_put = tolower((unsigned char)line[0]) == 'p';
    if (is_put) {
        len += strspn(line + len, " \t");
        len += strcspn(line + len, " \t");
    } else {
        len += line[len] == ')';
    }
    if (line[len] == 0 || !(is_put || strncasecmp(line, "val", 3) == 0)) {
        return cli_report(cli, EXIT_INVALID_INPUT, redact_in(error, line, NULL));
    }
    int code = cli_fail(cli, EXIT_INVALID_INPUT, "%.*s: %.*s " REDACT_MASK,
                        (int)strcspn(error, ":"), error, (int)len, line);
    free(error);
    return code;
}

static int read_compares(cli_t *cli, txn_budget_t *budget, Etcdserverpb__TxnRequest *txn)
{
    for (;;) {
        char *line = NULL;
        int code = read_line(cli, budget, &line);
        if (line == NULL || line[0] == 0) {
            free(line);
            return code;
        }
        Etcdserverpb__Compare *compare = xmalloc(sizeof *compare);
        etcdserverpb__compare__init(compare);
        char *error = words_parse_compare(line, compare);
        if (error != NULL) {
            hint_comparison(cli->err);
            code = refuse_line(cli, line, error);
            etcdserverpb__compare__free_unpacked(compare, NULL);
        }
        free(line);
        if (code != 0) {
            return code;
        }
        txn->compare = xrealloc(txn->compare, (txn->n_compare + 1) * sizeof(*txn->compare));
        txn->compare[txn->n_compare++] = compare;
        if ((code = charge(cli, budget, &compare->base)) != 0) {
            return code;
        }
    }
}

/* ---- requests ---- */

static int fill_op(cli_t *cli, put_ttl_t *ttl, const char *line, const command_t *command,
                   const flags_t *flags, const strings_t *args, Etcdserverpb__RequestOp *op)
{
    if (command == &command_put) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        int code = kv_put_request(cli, flags, args, &op->request_put);
        code = code ? code : ignored_input_check_put(cli, args, line);
        return code ? code : put_ttl_add(ttl, cli, flags, op->request_put);
    }
    if (command == &command_get) {
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        return kv_range_request(cli, flags, args, &op->request_range);
    }
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    return kv_del_request(cli, flags, args, &op->request_delete_range);
}

/* The words of a line are a command line of their own. */
static int parse_op(cli_t *cli, put_ttl_t *ttl, const char *line, const strings_t *words,
                    Etcdserverpb__RequestOp *op)
{
    static const command_t *const children[] = {&command_put, &command_get, &command_del, NULL};
    static const command_t txn_root = {.name = "", .children = children};
    command_path_t path;
    strings_t rest = {0};
    strings_t args = {0};
    flags_t flags = {0};
    char *error = NULL;
    int code = 0;
    int rc = command_find(&txn_root, NULL, words->items, words->n, &path, &rest, &error);
    if (rc == 0) {
        command_flags(&path, NULL, &flags);
        rc = path.n == 1 ? FLAGS_ERROR : flags_parse(&flags, rest.items, rest.n, &args, &error);
    }
    if (rc == 0) {
        /* Standard input holds the transaction, not the value of a put. */
        FILE *in = cli->in;
        cli->in = NULL;
        code = fill_op(cli, ttl, line, command_last(&path), &flags, &args, op);
        cli->in = in;
    } else {
        code = refuse_line(cli, line, xasprintf("invalid txn request: %s", line));
    }
    free(error);
    flags_deinit(&flags);
    strings_deinit(&args);
    strings_deinit(&rest);
    return code;
}

static int read_op(cli_t *cli, put_ttl_t *ttl, const char *line, Etcdserverpb__RequestOp **op_p)
{
    strings_t words = {0};
    int code = 0;
    *op_p = NULL;
    if (!words_split(line, &words)) {
        code = cli_fail(cli, EXIT_INVALID_INPUT, "invalid syntax");
    } else if (words.n < 2) {
        code = refuse_line(cli, line, xasprintf("invalid txn compare request: %s", line));
    } else {
        Etcdserverpb__RequestOp *op = xmalloc(sizeof *op);
        etcdserverpb__request_op__init(op);
        code = parse_op(cli, ttl, line, &words, op);
        if (code == 0) {
            *op_p = op;
        } else {
            etcdserverpb__request_op__free_unpacked(op, NULL);
        }
    }
    strings_deinit(&words);
    return code;
}

static int read_ops(cli_t *cli, txn_budget_t *budget, put_ttl_t *ttl,
                    Etcdserverpb__RequestOp ***ops_p, size_t *n_p)
{
    for (;;) {
        char *line = NULL;
        int code = read_line(cli, budget, &line);
        if (line == NULL || line[0] == 0) {
            free(line);
            return code;
        }
        Etcdserverpb__RequestOp *op = NULL;
        code = read_op(cli, ttl, line, &op);
        free(line);
        if (code != 0) {
            return code;
        }
        *ops_p = xrealloc(*ops_p, (*n_p + 1) * sizeof(**ops_p));
        (*ops_p)[(*n_p)++] = op;
        if ((code = charge(cli, budget, &op->base)) != 0) {
            return code;
        }
    }
}

static int read_txn(cli_t *cli, put_ttl_t *ttl, Etcdserverpb__TxnRequest *txn)
{
    txn_budget_t budget = new_budget(cli);
    prompt(cli, "compares:");
    int code = read_compares(cli, &budget, txn);
    if (code == 0) {
        prompt(cli, "success requests (get, put, del):");
        code = read_ops(cli, &budget, ttl, &txn->success, &txn->n_success);
    }
    if (code == 0) {
        prompt(cli, "failure requests (get, put, del):");
        code = read_ops(cli, &budget, ttl, &txn->failure, &txn->n_failure);
    }
    return code ? code : ignored_input_check_txn(cli, txn);
}

/* What has been written, by the one list of operations or the other. */
static int wait_for_instances(cli_t *cli, const Etcdserverpb__TxnRequest *txn,
                              const Etcdserverpb__TxnResponse *answer)
{
    applied_t applied = {.cli = cli};
    size_t n = answer->succeeded ? txn->n_success : txn->n_failure;
    for (size_t i = 0; i < n; i++) {
        const Etcdserverpb__RequestOp *op = (answer->succeeded ? txn->success : txn->failure)[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            applied_add(&applied, op->request_put->key, (ProtobufCBinaryData){0});
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
            applied_add(&applied, op->request_delete_range->key,
                        op->request_delete_range->range_end);
        }
    }
    return applied_wait(&applied, answer->header->revision);
}

static int commit(cli_t *cli, const Etcdserverpb__TxnRequest *txn, bool is_waited_for)
{
    ProtobufCMessage *answer = NULL;
    char *error = NULL;
    /* No deadline by default, as etcdctl; and what was typed in must not be lost to a short outage. */
    bool typed = flags_bool(&cli->flags, "interactive") || isatty(fileno(cli->in));
    if (cli_call(cli, cli->client, "/etcdserverpb.KV/Txn", &txn->base,
                 &etcdserverpb__txn_response__descriptor,
                 cli_explicit_timeout_ms(cli, typed ? GRPC_NO_TIMEOUT : GRPC_UNTIL_REFUSED),
                 RETRY_NEVER, &answer, &error) != 0) {
        return cli_report(cli, EXIT_ERROR, error);
    }
    int code = PRINT(&cli->printer, txn, (const Etcdserverpb__TxnResponse *)answer);
    if (code == EXIT_DONE && is_waited_for) {
        code = wait_for_instances(cli, txn, (const Etcdserverpb__TxnResponse *)answer);
    }
    protobuf_c_message_free_unpacked(answer, NULL);
    return code;
}

static int run_txn(cli_t *cli, const strings_t *args)
{
    if (args->n != 0) {
        return cli_fail(cli, EXIT_BAD_ARGS, "txn command does not accept argument");
    }
    bool is_waited_for = false;
    int code = applied_prepare(cli, &is_waited_for);
    code = code || is_waited_for ? code : cli_connect(cli);
    if (code != 0) {
        return code;
    }
    Etcdserverpb__TxnRequest *txn = xmalloc(sizeof *txn);
    etcdserverpb__txn_request__init(txn);
    put_ttl_t ttl = {0};
    code = read_txn(cli, &ttl, txn);
    code = code ? code : put_ttl_grant(&ttl, cli);
    put_ttl_deinit(&ttl);
    if (code == 0) {
        code = commit(cli, txn, is_waited_for);
    }
    etcdserverpb__txn_request__free_unpacked(txn, NULL);
    return code;
}

const command_t command_txn = {
    .name = "txn",
    .arguments = "[options]",
    .summary = "Runs a transaction: several requests, applied atomically if conditions hold",
    .text =
        "Reads a transaction from standard input and applies it atomically. It has three parts,\n"
        "each followed by an empty line: the conditions, the requests to run if all conditions "
        "are\n"
        "true, and the requests to run otherwise.\n\n"
        "  mod(\"key1\") > \"0\"\n\n"
        "  put key1 \"key1 existed\"\n\n"
        "  put key1 \"key1 is new\"\n"
        "  get key2\n\n"
        "A condition compares a property of a key using =, !=, < or >. The properties are value,\n"
        "version (the number of writes since the key was created), create and mod (the revisions\n"
        "that created and last modified it, or 0 if it does not exist), and lease.",
    .group = GROUP_KV,
    .flags = txn_flags,
    .shared_flags = applied_flags,
    .run = run_txn,
};
