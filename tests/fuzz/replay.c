/* Runs a fuzz target without libFuzzer.
 *
 *   fuzz_NAME FILE...         each file is one input
 *   fuzz_NAME --corpus FILE   the inputs of a packed corpus (see tests/fuzz/run), then a fixed set of random ones */
#include <assert.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/encoding/base64.h"
#include "base/prng.h"
#include "base/xalloc.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

enum { INPUTS = 1000, INPUT_BYTES_MAX = 600, FILE_BYTES_MAX = 1 << 20 };

static void run(const uint8_t *data, size_t len)
{
    uint8_t *exact = xmalloc(len ? len : 1); /* so that a sanitizer sees reading beyond the end */
    memcpy(exact, data, len);
    int rc = LLVMFuzzerTestOneInput(exact, len);
    assert(rc == 0);
    (void)rc;
    free(exact);
}

static int run_file(const char *path)
{
    FILE *file = fopen(path, "rb");
    if (!file) {
        perror(path);
        return 1;
    }
    uint8_t *data = xmalloc(FILE_BYTES_MAX);
    size_t len = fread(data, 1, FILE_BYTES_MAX, file);
    fclose(file);
    run(data, len);
    free(data);
    return 0;
}

/* Each line holds one input in base64, optionally followed by a space and a comment. */
static int run_corpus(const char *path)
{
    FILE *file = fopen(path, "r");
    if (!file) {
        perror(path);
        return 1;
    }
    char *line = NULL;
    size_t capacity = 0;
    int rc = 0;
    for (size_t number = 1; rc == 0 && getline(&line, &capacity, file) > 0; number++) {
        buf_t input = {0};
        (void)fprintf(stderr, "%s:%zu\n", path,
                      number); /* after a crash, the last one is the cause */
        rc = base64_decode(slice(line, strcspn(line, " \n")), &input);
        if (rc < 0) {
            (void)fprintf(stderr, "this line is not base64\n");
        } else if (input.len > 0) {
            run(input.data, input.len);
        }
        buf_deinit(&input);
    }
    free(line);
    fclose(file);
    return rc < 0;
}

static void run_random(void)
{
    prng_t prng = {.state = 1};
    (void)fprintf(stderr, "%d random inputs\n", INPUTS);
    for (int i = 0; i < INPUTS; i++) {
        uint8_t data[INPUT_BYTES_MAX];
        size_t len = prng_below(&prng, sizeof data);
        /* Half of them of small bytes, which commands and lengths are made of. */
        uint64_t bound = i % 2 ? 256 : 12;
        for (size_t at = 0; at < len; at++) {
            data[at] = (uint8_t)prng_below(&prng, bound);
        }
        run(data, len);
    }
}

int main(int argc, char **argv)
{
    bool has_corpus = argc == 3 && strcmp(argv[1], "--corpus") == 0;
    if (has_corpus && run_corpus(argv[2]) != 0) {
        return 1;
    }
    if (has_corpus || argc == 1) {
        run_random();
        return 0;
    }
    for (int i = 1; i < argc; i++) {
        if (run_file(argv[i]) != 0) {
            return 1;
        }
    }
    return 0;
}
