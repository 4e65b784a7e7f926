/* A worker that sends each request back. It binds a free port, registers it, and drains on SIGTERM or SIGINT.
 *
 *     example_worker tcp://127.0.0.1:2381 echo */
#include <quoral.h>
#include <stdio.h>

static void echo(void *arg, const quoral_bytes_t *frames, size_t frames_n, quoral_answer_t *answer)
{
    (void)arg;
    for (size_t i = 0; i < frames_n; i++) {
        quoral_answer_add(answer, frames[i]);
    }
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        fprintf(stderr, "usage: %s ENDPOINTS SERVICE\n", argv[0]);
        return 2;
    }
    quoral_client_options_t options = {.endpoints = argv[1]};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    bool ok = quoral_serve(client, &(quoral_service_options_t){.name = argv[2]}, NULL, echo);
    if (!ok) {
        fprintf(stderr, "%s\n", quoral_error());
    }
    quoral_client_destroy(&client);
    return ok ? 0 : 1;
}
