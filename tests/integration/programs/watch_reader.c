/* Prints the changes under a prefix, like python/watch_reader.py. It uses zpoller, zloop or blocking calls.
 *
 *   watch_reader zpoller|zloop|blocking ENDPOINTS PREFIX REVISION
 *
 * A full standard output makes it a slow reader. When its standard input ends, another thread cancels the watch. */
#include <czmq.h>
#include <inttypes.h>
#include <pthread.h>
#include <quoral.h>

static unsigned last_byte(quoral_bytes_t bytes)
{
    return bytes.len ? ((const uint8_t *)bytes.data)[bytes.len - 1] : 0;
}

/* Returns false when the watch has ended. After a poll, even a timeout ends it, which the test would notice. */
static bool print_next(quoral_watch_t *watch, uint32_t timeout_ms)
{
    quoral_change_t change;
    quoral_code_t code = quoral_watch_next(watch, timeout_ms, &change);
    if (code != QUORAL_OK) {
        printf("ended %d at %" PRId64 ": %s\n", code, quoral_watch_revision(watch), quoral_error());
        return false;
    }
    printf("%s %" PRId64 " %.*s %zu:%u %zu:%u %s\n", change.deleted ? "delete" : "put",
           change.revision, (int)change.kv.key.len, (const char *)change.kv.key.data,
           change.kv.value.len, last_byte(change.kv.value), change.previous.value.len,
           last_byte(change.previous.value),
           quoral_watch_revision(watch) >= change.revision ? "last" : "more");
    return true;
}

static int on_readable(zloop_t *loop, zmq_pollitem_t *item, void *watch)
{
    (void)loop, (void)item;
    return print_next(watch, 0) ? 0 : -1;
}

static void read_changes(quoral_watch_t *watch, const char *mode)
{
    int fd = quoral_watch_fd(watch);
    if (streq(mode, "zpoller")) {
        zpoller_t *poller = zpoller_new(&fd, NULL);
        while (zpoller_wait(poller, -1) == &fd && print_next(watch, 0)) {
        }
        zpoller_destroy(&poller);
    } else if (streq(mode, "zloop")) {
        zloop_t *loop = zloop_new();
        zloop_poller(loop, &(zmq_pollitem_t){.fd = fd, .events = ZMQ_POLLIN}, on_readable, watch);
        zloop_start(loop);
        zloop_destroy(&loop);
    } else {
        while (print_next(watch, UINT32_MAX)) {
        }
    }
}

static void *cancel_at_end_of_input(void *watch)
{
    while (getchar() != EOF) {
    }
    quoral_watch_cancel(watch);
    return NULL;
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    quoral_client_t *client =
        quoral_client_new(&(quoral_client_options_t){.endpoints = argv[2]}, NULL);
    quoral_watch_options_t options = {.size = sizeof options,
                                      .revision = strtoll(argv[4], NULL, 10),
                                      .prefix = true,
                                      .previous = true};
    quoral_watch_t *watch = quoral_watch_new(client, quoral_str(argv[3]), &options);
    pthread_t thread;
    if (!watch || pthread_create(&thread, NULL, cancel_at_end_of_input, watch)) {
        return 1;
    }
    if (quoral_watch_wait(watch, 60000)) {
        puts("started");
    }
    read_changes(watch, argv[1]);
    pthread_join(thread, NULL);
    quoral_watch_destroy(&watch);
    quoral_client_destroy(&client);
    return client != NULL;
}
