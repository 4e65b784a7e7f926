#include "client/native/api/client_rotation_shell.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/time/deadline.h"
#include "base/xalloc.h"
#include "client/native/api/client_shell.h"
#include "net/credentials_file_shell.h"

enum { READ_US = 1000000 };

/* The program may change its directory later. Links stay unresolved, because Kubernetes replaces a file by one. */
static char *absolute(const char *path)
{
    char *directory = path[0] == '/' ? NULL : getcwd(NULL, 0);
    char *result = directory ? xasprintf("%s/%s", directory, path) : xstrdup(path);
    free(directory);
    return result;
}

void client_rotation_init(client_rotation_t *self, const quoral_client_options_t *options,
                          const char *path)
{
    *self = (client_rotation_t){.path = path ? absolute(path) : NULL};
    client_credentials_t *keys = &self->current;
    if (options->server_key) {
        snprintf(keys->server, sizeof keys->server, "%s", options->server_key);
        snprintf(keys->public, sizeof keys->public, "%s", options->public_key);
        snprintf(keys->secret, sizeof keys->secret, "%s", options->secret_key);
    }
    self->latest = *keys;
}

void client_rotation_deinit(client_rotation_t *self)
{
    free(self->path);
    free(self->user);
    free(self->problem);
    explicit_bzero(self, sizeof *self);
}

static bool are_equal(const client_credentials_t *a, const client_credentials_t *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}

/* Takes `line`. */
static void log_line(quoral_client_t *client, char *line)
{
    if (client->on_log) {
        client_list_add(&client->log_lines, line);
        client_wake(client);
    } else {
        free(line);
    }
}

void client_rotation_log_denial(void *arg, const client_call_t *call, slice_t user, uint64_t now_us)
{
    quoral_client_t *client = arg;
    user = user.len || !client->rotation.user ? user : slice_str(client->rotation.user);
    char *line = client_denied_line(&client->denied, call, user, now_us);
    if (line) {
        log_line(client, line);
    }
}

static void adopt_latest(client_rotation_t *self)
{
    if (!are_equal(&self->current, &self->latest)) {
        self->current = self->latest;
        self->changes++;
    }
}

/* Returns NULL, or an error that the caller frees. */
static char *take_keys(quoral_client_t *client, const credentials_file_t *file)
{
    client_rotation_t *self = &client->rotation;
    client_credentials_t keys;
    char *why = client_credentials_keys(self->path, file, &keys);
    bool is_new = !why && !are_equal(&keys, &self->latest);
    why = is_new ? client_check_keys(keys.server, keys.public, keys.secret) : why;
    if (is_new && !why) {
        self->latest = keys;
        bool is_same_secret = strcmp(keys.server, self->current.server) == 0;
        if (is_same_secret) {
            adopt_latest(self);
        }
        log_line(client, xasprintf("%s has a new credential of the user %s%s", self->path,
                                   file->user, is_same_secret ? "" : CREDENTIALS_OTHER_SECRET));
    }
    if (!why && are_equal(&keys, &self->current)) {
        free(self->user);
        self->user = xstrdup(file->user);
    }
    char *error = why ? xasprintf("%s: %s", self->path, why) : NULL;
    explicit_bzero(&keys, sizeof keys);
    free(why);
    return error;
}

void client_rotation_read(quoral_client_t *client)
{
    client_rotation_t *self = &client->rotation;
    if (!self->path) {
        return;
    }
    credentials_file_t file;
    char *problem = credentials_file_read(self->path, &file);
    problem = problem ? problem : take_keys(client, &file);
    credentials_file_deinit(&file);
    if (problem && (!self->problem || strcmp(problem, self->problem) != 0)) {
        log_line(client, xasprintf("keeping the current credential: %s", problem));
    }
    free(self->problem);
    self->problem = problem;
}

/* Returns whether the session, which must be up, should have other keys. */
static bool is_link_outdated(quoral_client_t *client)
{
    client_rotation_t *self = &client->rotation;
    if (strcmp(client->sockets.keys.server, self->latest.server) == 0) {
        adopt_latest(self); /* the members have the file's secret */
    }
    return !are_equal(&client->sockets.keys, &self->current);
}

bool client_rotation_has_new_credential(void *client)
{
    if (!is_link_outdated(client)) {
        client_rotation_read(client);
    }
    return is_link_outdated(client);
}

uint64_t client_rotation_turn(quoral_client_t *client, uint64_t now_us)
{
    client_rotation_t *self = &client->rotation;
    if (!self->path) {
        return DEADLINE_NONE;
    }
    if (now_us >= self->read_us) {
        self->read_us = now_us + READ_US;
        client_rotation_read(client);
    }
    if (client_session_link(client->session).number != client->sockets.requests.number) {
        /* Only a handshake shows which secret a member has. Alternating could give each endpoint the wrong one. */
        client->sockets.keys = client_random() % 2 ? self->latest : self->current;
    } else if (client_session_member(client->session) && is_link_outdated(client)) {
        client_session_rotate(client->session, now_us);
    }
    return self->read_us;
}
