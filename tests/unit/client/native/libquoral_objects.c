/* A client outlives the objects created from it, in whatever order the application destroys them. */
#include <stdio.h>
#include <string.h>

#include "client/quoral.h"
#include "tests/support/test.h"

typedef struct {
    quoral_cache_t *cache;
    quoral_lease_t *lease;
    quoral_service_t *service;
    quoral_discovery_t *discovery;
    quoral_lock_t *lock;
} objects_t;

static void note_refusal(void *arg, const char *line)
{
    if (strstr(line, "not destroyed")) {
        snprintf(arg, 100, "%s", line);
    }
}

static void try_to_destroy(quoral_client_t **client, char *line, const char *expected)
{
    line[0] = '\0';
    quoral_client_destroy(client);
    assert_non_null(*client);
    assert_string_equal(line, expected);
}

TEST(a_client_stays_as_long_as_it_is_used)
{
    char line[100];
    quoral_client_options_t options = {
        .endpoints = "ipc:///nonexistent/quoral", .on_log = note_refusal, .log_arg = line};
    quoral_client_t *client = quoral_client_new(&options, NULL);
    assert_non_null(client);
    objects_t made = {
        .cache = quoral_cache_new(client, quoral_str("key"), NULL),
        .lease = quoral_lease_new(client, 10, NULL),
        .service = quoral_service_new(
            client, &(quoral_service_options_t){.name = "name", .address = "tcp://127.0.0.1:1"}),
        .discovery = quoral_discovery_new(client, "name", NULL),
        .lock = quoral_lock_new(client, "name", NULL)};
    assert_true(made.cache && made.lease && made.service && made.discovery && made.lock);

    try_to_destroy(&client, line, "the client was not destroyed: destroy the cache created from it first");
    quoral_cache_destroy(&made.cache);
    quoral_discovery_destroy(&made.discovery);
    try_to_destroy(&client, line, "the client was not destroyed: destroy the lease created from it first");
    quoral_lease_destroy(&made.lease);
    try_to_destroy(&client, line, "the client was not destroyed: destroy the service created from it first");
    quoral_service_destroy(&made.service);
    try_to_destroy(&client, line, "the client was not destroyed: destroy the lock created from it first");
    quoral_lock_destroy(&made.lock);
    quoral_client_destroy(&client);
    assert_null(client);
}
