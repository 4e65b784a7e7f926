/* A worker for task_dispatcher.c. It registers as an instance of the service, and drains on SIGTERM or SIGINT:
 *
 *     example_task_worker tcp://10.0.0.1:2381,tcp://10.0.0.2:2381 tasks worker-1 tcp://10.0.0.7:5555
 *
 * A task is a number, and the reply is its square. A task takes 10 ms, or as many as a fifth argument says. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <quoral.h>

static unsigned work_ms = 10;
static size_t done;

static void handle(void *arg, const quoral_bytes_t *frames, size_t frames_n,
                   quoral_answer_t *answer)
{
    (void)arg;
    char text[24] = "";
    if (frames_n == 1 && frames[0].len < sizeof text) {
        memcpy(text, frames[0].data, frames[0].len);
    }
    char *end = NULL;
    size_t number = strtoul(text, &end, 10);
    if (end == text || *end) {
        quoral_answer_fail(answer, QUORAL_INVALID_ARGUMENT, "a task must be a number");
        return;
    }
    usleep(work_ms * 1000);
    snprintf(text, sizeof text, "%zu", number * number);
    quoral_answer_add(answer, quoral_str(text));
    if (++done == 1) {
        printf("worker: answered its first task\n");
        fflush(stdout);
    }
}

int main(int argc, char **argv)
{
    if (argc < 5 || argc > 6) {
        fprintf(stderr, "usage: %s ENDPOINTS SERVICE INSTANCE BIND [MILLISECONDS]\n", argv[0]);
        return 2;
    }
    if (argc == 6) {
        work_ms = (unsigned)strtoul(argv[5], NULL, 10);
    }
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[1]}, NULL);
    quoral_service_options_t service = {.name = argv[2], .instance = argv[3], .ttl_s = 5};
    quoral_worker_options_t options = {.size = sizeof options, .bind = argv[4]};
    bool has_drained = quoral_serve(client, &service, &options, handle);
    if (!has_drained) {
        fprintf(stderr, "%s\n", quoral_error());
    }
    quoral_client_destroy(&client);
    printf("worker: %zu done\n", done);
    return !has_drained;
}
