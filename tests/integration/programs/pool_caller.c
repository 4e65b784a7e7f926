/* A pool for test_pool.py and test_pool_scenarios.py:  pool_caller ENDPOINTS SERVICE [OPTION=VALUE...]
 *
 * It makes no call to the pool except for the commands on its standard input:
 *
 *   request TIMEOUT FLAGS FRAME...  quoral_pool_request; the frame "#N" stands for N bytes
 *   send TIMEOUT FLAGS FRAME...     quoral_pool_send, with tags counted from 1
 *   head METHOD PATH [NAME VALUE]...  gives the following requests a head; the path "-" is empty. Their results have
 *                                   "STATUS NAME=VALUE... " before the frames.
 *   receive                         waits in zmq_poll for one result
 *   stats                           prints "stats" and the counters
 *   chdir PATH                      changes the working directory
 *   load FLAGS                      sends numbers until the next command: from blocking threads, and from a poll loop
 *
 * A result is printed as "TAG ok FRAME|FRAME" or "TAG failed CODE MAY-HAVE-HAPPENED TEXT". A load prints only its
 * failures, and then "loaded COUNT". */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <quoral.h>
#include <zmq.h>

#include "pool_programs.h"

enum { HOUR_MS = 3600000, FRAMES_MAX = 8, PRINTED_MAX = 64, THREADS = 3, IN_FLIGHT = 8, LINE_BYTES = 32768 };

static quoral_pool_t *pool;
static unsigned load_flags;
static atomic_size_t last_number;
static atomic_bool is_loading;

static quoral_head_t head;

static void set_head(void)
{
    static char words[LINE_BYTES];
    static quoral_header_t headers[8];
    snprintf(words, sizeof words, "%s", strtok(NULL, "\n"));
    head = (quoral_head_t){.method = strtok(words, " "), .headers = headers};
    const char *path = strtok(NULL, " ");
    head.path = strcmp(path, "-") == 0 ? NULL : path;
    for (const char *name = NULL; (name = strtok(NULL, " "));) {
        headers[head.headers_n++] = (quoral_header_t){name, strtok(NULL, " ")};
    }
}

static void print_head(const quoral_result_t *result)
{
    size_t n = 0;
    const quoral_header_t *headers = quoral_result_headers(result, &n);
    if (head.method) {
        printf("%d ", quoral_result_status(result));
    }
    for (size_t i = 0; i < n; i++) {
        printf("%s=%s ", headers[i].name, headers[i].value);
    }
}

#define quoral_pool_request(pool, ...) \
    (head.method ? quoral_pool_http(pool, &head, __VA_ARGS__) : quoral_pool_request(pool, __VA_ARGS__))
#define quoral_pool_send(pool, ...) \
    (head.method ? quoral_pool_send_http(pool, &head, __VA_ARGS__) : quoral_pool_send(pool, __VA_ARGS__))

static void print(size_t tag, quoral_result_t *result)
{
    size_t n = 0;
    const quoral_bytes_t *frames = quoral_result_frames(result, &n);
    flockfile(stdout);
    if (!quoral_result_is_ok(result)) {
        printf("%zu failed %d %d %s", tag, quoral_result_code(result),
               quoral_result_may_have_happened(result), quoral_result_text(result));
    } else {
        printf("%zu ok ", tag);
        print_head(result);
    }
    for (size_t i = 0; i < n; i++) {
        const char *data = frames[i].data;
        size_t same = 0;
        while (same < frames[i].len && data[same] == (char)(same % 251)) {
            same++;
        }
        printf(i > 0 ? "|" : "");
        if (frames[i].len > PRINTED_MAX) {
            printf("#%zu", same);
        } else {
            printf("%.*s", (int)frames[i].len, data);
        }
    }
    printf("\n");
    funlockfile(stdout);
    quoral_result_destroy(&result);
}

static void request(bool blocks)
{
    static size_t last_tag;
    uint32_t timeout_ms = (uint32_t)atol(strtok(NULL, " \n"));
    unsigned flags = (unsigned)atoi(strtok(NULL, " \n"));
    quoral_bytes_t frames[FRAMES_MAX];
    char *made[FRAMES_MAX] = {0};
    size_t n = 0;
    for (char *word = NULL; (word = strtok(NULL, " \n")); n++) {
        frames[n] = quoral_str(word);
        if (word[0] == '#') {
            frames[n].len = (size_t)atol(word + 1);
            frames[n].data = made[n] = malloc(frames[n].len + 1);
            for (size_t i = 0; i < frames[n].len; i++) {
                made[n][i] = (char)(i % 251);
            }
        }
    }
    if (blocks) {
        print(0, quoral_pool_request(pool, frames, n, timeout_ms, flags));
    } else if (quoral_pool_send(pool, frames, n, timeout_ms, flags, (void *)++last_tag) != QUORAL_OK) {
        printf("%zu refused %s\n", last_tag, quoral_error());
    }
    for (size_t i = 0; i < n; i++) {
        free(made[i]);
    }
}

static quoral_result_t *receive(size_t *tag_p)
{
    void *tag = NULL;
    quoral_result_t *result = NULL;
    do {
        zmq_poll(&(zmq_pollitem_t){.fd = quoral_pool_fd(pool), .events = ZMQ_POLLIN}, 1, -1);
    } while (!(result = quoral_pool_receive(pool, 0, &tag)));
    *tag_p = (size_t)tag;
    return result;
}

/* Prints the result unless it is the echo of `number`. */
static void check(size_t number, quoral_result_t *result)
{
    char text[24];
    quoral_bytes_t body = quoral_result_body(result);
    if ((size_t)sprintf(text, "%zu", number) != body.len || memcmp(text, body.data, body.len) != 0) {
        print(number, result);
    } else {
        quoral_result_destroy(&result);
    }
}

static void *load_by_blocking(void *arg)
{
    while (is_loading) {
        char text[24];
        size_t number = ++last_number;
        quoral_bytes_t body = {text, (size_t)sprintf(text, "%zu", number)};
        check(number, quoral_pool_request(pool, &body, 1, HOUR_MS, load_flags));
    }
    return arg;
}

static void *load_by_polling(void *arg)
{
    for (size_t in_flight = 0; is_loading || in_flight > 0;) {
        char text[24];
        size_t number = 0;
        if (is_loading && in_flight < IN_FLIGHT) {
            number = ++last_number;
            quoral_bytes_t body = {text, (size_t)sprintf(text, "%zu", number)};
            in_flight += quoral_pool_send(pool, &body, 1, HOUR_MS, load_flags, (void *)number) == QUORAL_OK;
        } else if (in_flight > 0) {
            quoral_result_t *result = receive(&number);
            check(number, result);
            in_flight--;
        }
    }
    return arg;
}

static void load(void)
{
    pthread_t threads[THREADS];
    char line[16];
    load_flags = (unsigned)atoi(strtok(NULL, " \n"));
    is_loading = true;
    for (size_t i = 0; i < THREADS; i++) {
        pthread_create(&threads[i], NULL, i == 0 ? load_by_polling : load_by_blocking, NULL);
    }
    (void)!fgets(line, sizeof line, stdin);
    is_loading = false;
    for (size_t i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    printf("loaded %zu\n", (size_t)last_number);
}

static void print_log(void *arg, const char *line)
{
    (void)arg;
    printf("%s\n", line);
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_metadata_t version = {"version", option(argv, "version=", NULL)};
    quoral_filter_t filter = {.size = sizeof filter,
                              .metadata = &version,
                              .metadata_n = version.value != NULL,
                              .zone = option(argv, "zone=", NULL)};
    quoral_pool_options_t options = {
        .size = sizeof options,
        .filter = &filter,
        .server_key = option(argv, "server_key=", NULL),
        .public_key = option(argv, "public_key=", NULL),
        .secret_key = option(argv, "secret_key=", NULL),
        .in_flight = (uint32_t)atol(option(argv, "in_flight=", "0")),
        .heartbeat_timeout_ms = (uint32_t)atol(option(argv, "heartbeat_timeout_ms=", "3600000")),
        .unannounced = option(argv, "unannounced=", NULL) != NULL};
    options.attempts = (size_t)atol(option(argv, "attempts=", "0"));
    options.secure = option(argv, "secure=", NULL) != NULL;
    options.stats = quoral_stats_new();
    quoral_client_options_t client_options = {.endpoints = argv[1],
                                              .on_log = option(argv, "log=", NULL) ? print_log : NULL};
    quoral_client_t *client = quoral_client_new(&client_options, NULL);
    pool = quoral_pool_new(client, argv[2], &options);
    char line[LINE_BYTES];
    while (fgets(line, sizeof line, stdin)) {
        const char *command = strtok(line, " \n");
        size_t tag = 0;
        if (strcmp(command, "receive") == 0) {
            quoral_result_t *result = receive(&tag);
            print(tag, result);
        } else if (strcmp(command, "load") == 0) {
            load();
        } else if (strcmp(command, "chdir") == 0) {
            if (chdir(strtok(NULL, "\n")) != 0) {
                abort();
            }
        } else if (strcmp(command, "head") == 0) {
            set_head();
        } else if (strcmp(command, "stats") == 0) {
            printf("stats %s\n", stats_text(options.stats, line));
        } else {
            request(strcmp(command, "request") == 0);
        }
    }
    quoral_pool_destroy(&pool);
    quoral_client_destroy(&client);
    quoral_stats_destroy(&options.stats);
    return client != NULL;
}
