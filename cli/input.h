/* input: bounded reads of standard input and other streams. They block, even if the descriptor does not. */
#pragma once

#include "base/buf.h"
#include "cli/cli.h"

/* Appends the rest of the stream to `out`. A NULL stream is empty. Returns 0 or an errno, which is EFBIG if there are
 * more than `bytes_max` bytes. In that case, one byte more than that was appended. */
int input_read_all(FILE *in, size_t bytes_max, buf_t *out) __attribute__((warn_unused_result));
/* The same for one line, including its newline, which is missing if the stream ends first. */
int input_read_line(FILE *in, size_t bytes_max, buf_t *out) __attribute__((warn_unused_result));
/* Appends a file, or standard input if `path` is "-". Returns NULL, or the borrowed reason for a failure. Of a file
 * that is too large, it appends one byte more than `bytes_max`, so that the parser can explain the limit. */
const char *input_read_file(const cli_t *cli, const char *path, size_t bytes_max, buf_t *out)
    __attribute__((warn_unused_result));

/* Returns --max-request-bytes, or else the default. It sees the flag's variable even before cli_configure, because
 * commands read their input first. */
size_t input_max_request_bytes_or(const cli_t *cli, size_t default_bytes);
/* Returns the size of the largest request that quoralctl sends. */
size_t input_request_bytes_max(const cli_t *cli);
/* Reports the errno of reading a request's input, such as "the value". Returns the exit code. */
int input_fail(cli_t *cli, const char *what, int error);
