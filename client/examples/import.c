/* Puts each input line, "key value", with many requests in flight. One thread polls for both input and results.
 *
 *     seq 100000 | sed 's|.*|numbers/& &|' | example_import tcp://127.0.0.1:2381 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <quoral.h>

enum { IN_FLIGHT_MAX = 256, LINE_MAX_BYTES = 65536 };

static quoral_client_t *client;
static quoral_queue_t *queue;
static size_t in_flight;
static unsigned long succeeded;
static unsigned long failed;

/* Input that has been read but not submitted yet. */
static char input[LINE_MAX_BYTES];
static size_t input_len;

/* Sends the put for one line, without waiting for its result. */
static void submit(const char *line, size_t len)
{
    const char *space = memchr(line, ' ', len);
    size_t key_len = space ? (size_t)(space - line) : len;
    quoral_bytes_t key = {line, key_len};
    quoral_bytes_t value = {space ? space + 1 : line, space ? len - key_len - 1 : 0};
    /* This is returned with the result, to identify the request. */
    char *name = strndup(line, key_len);
    if (quoral_put_async(client, key, value, NULL,
                         &(quoral_reply_t){.queue = queue, .arg = name})) {
        fprintf(stderr, "%s: %s\n", name, quoral_error());
        exit(2);
    }
    in_flight++;
}

/* Submits the complete lines in the input buffer, up to the limit of requests in flight. */
static void submit_lines(void)
{
    char *line = input;
    char *end = NULL;
    while (in_flight < IN_FLIGHT_MAX && (end = memchr(line, '\n', input_len))) {
        submit(line, (size_t)(end - line));
        input_len -= (size_t)(end + 1 - line);
        line = end + 1;
    }
    memmove(input, line, input_len);
}

/* Returns false at the end of the input. */
static bool read_input(void)
{
    if (input_len == sizeof input) {
        fprintf(stderr, "an input line is longer than 64 KiB\n");
        exit(2);
    }
    ssize_t got = read(STDIN_FILENO, input + input_len, sizeof input - input_len);
    if (got > 0) {
        input_len += (size_t)got;
    } else if (input_len > 0 && input[input_len - 1] != '\n') {
        input[input_len++] = '\n'; /* the last line may lack a newline */
    }
    return got > 0;
}

static void collect_results(void)
{
    void *name = NULL;
    quoral_result_t *result = NULL;
    while ((result = quoral_queue_next(queue, 0, &name))) {
        if (quoral_result_is_ok(result)) {
            succeeded++;
        } else {
            failed++;
            fprintf(stderr, "%s: %s%s\n", (char *)name, quoral_result_text(result),
                    quoral_result_may_have_happened(result) ? " (it may have been put)" : "");
        }
        quoral_result_destroy(&result);
        free(name);
        in_flight--;
    }
}

int main(int argc, char **argv)
{
    quoral_client_options_t options = {.endpoints = argc > 1 ? argv[1] : "tcp://127.0.0.1:2381"};
    client = quoral_client_new(&options, NULL);
    queue = quoral_queue_new();
    if (!client || !queue) {
        fprintf(stderr, "%s\n", quoral_error());
        return 2;
    }
    bool is_open = true;
    while (is_open || in_flight > 0) {
        /* Backpressure: stop reading input while too many requests are in flight. */
        struct pollfd items[] = {
            {.fd = is_open && in_flight < IN_FLIGHT_MAX ? STDIN_FILENO : -1, .events = POLLIN},
            {.fd = quoral_queue_fd(queue), .events = POLLIN}};
        poll(items, 2, -1);
        collect_results();
        if (items[0].revents) {
            is_open = read_input();
        }
        submit_lines();
    }
    printf("%lu put, %lu failed\n", succeeded, failed);
    quoral_client_destroy(&client);
    quoral_queue_destroy(&queue);
    return failed > 0 ? 1 : 0;
}
