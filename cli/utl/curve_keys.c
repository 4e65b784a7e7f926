#include "cli/utl/curve_keys.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/utl/members_yaml.h"
#include "cli/pki_files.h"
#include "client/native/connection/client_credentials_shell.h"
#include "net/zmtp/curve_key_list.h"

#define SERVER_SECRET_FILE CREDENTIALS_SERVER_FILE "_secret"

typedef struct {
    const char *dir;
    FILE *out, *err;
    curve_certificate_t server;
    buf_t list;                /* the text of the list of allowed keys */
    curve_key_list_t new_keys; /* created in this run; has a slot for each client */
    bool has_added_old_key;    /* to a member's copy, from which someone may have deleted it */
} curve_keys_job_t;

/* ---- key pairs ---- */

static char *load(const char *dir, const char *name, curve_certificate_t *pair)
{
    unsigned mode = 0;
    char *path = xasprintf("%s/%s", dir, name);
    char *why = client_credentials_read_file(path, true, pair, &mode);
    char *error = why ? xasprintf("%s: %s", path, why) : NULL;
    if (!error) { /* metadata from other tools may not be writable, and nothing here needs it */
        pair->name[0] = '\0';
        pair->peer_urls[0] = '\0';
    }
    free(why);
    free(path);
    return error;
}

static char *create_pair(const char *dir, const char *secret_name, curve_certificate_t *pair)
{
    *pair = (curve_certificate_t){.name = xstrdup(""), .peer_urls = xstrdup("")};
    char *error = pki_generate_curve(pair);
    return error ? error : pki_write_curve(dir, secret_name, PKI_MODE_OWNER, pair);
}

/* Loads the pair from NAME_secret, or creates it, and writes the public key to NAME, as `quoralctl keygen` does. */
static char *ensure_pair(const char *dir, const char *name, curve_certificate_t *pair)
{
    char *secret_name = xasprintf("%s_secret", name);
    char *error = NULL;
    if (pki_exists(dir, secret_name)) {
        error = load(dir, secret_name, pair);
    } else if (pki_exists(dir, name)) {
        error = xasprintf("%s/%s exists, but %s does not: put the secret key back, or remove the "
                          "public key to get a new pair",
                          dir, name, secret_name);
    } else {
        error = create_pair(dir, secret_name, pair);
    }
    error = error ? error : pki_write_curve(dir, name, PKI_MODE_PUBLIC, pair);
    free(secret_name);
    return error;
}

/* ---- the list of allowed keys ---- */

/* Adds the client's key, if there is one to add, and checks the list. */
static char *update_list(curve_keys_job_t *self, const curve_listed_key_t *client)
{
    curve_key_list_t list;
    char *why = curve_key_list_parse(buf_slice(&self->list), &list);
    const curve_listed_key_t *known =
        why || !client ? NULL : curve_key_list_find(&list, client->key);
    if (known && !slice_equal(known->user, client->user)) {
        why = xasprintf("the key of %.*s is already listed for %.*s", (int)client->user.len,
                        (const char *)client->user.data, (int)known->user.len,
                        (const char *)known->user.data);
    } else if (!why && client && !known) {
        curve_key_list_print(client, &self->list);
    }
    char *error = why ? xasprintf("%s/" MEMBERS_YAML_KEY_LIST ": %s", self->dir, why) : NULL;
    free(why);
    curve_key_list_deinit(&list);
    return error;
}

static char *read_list(curve_keys_job_t *self)
{
    if (!pki_exists(self->dir, MEMBERS_YAML_KEY_LIST)) {
        buf_text(&self->list, "# The CURVE public keys that may connect, and their users.\n"
                              "# To revoke a key, delete its line in the list beside ca.key,\n"
                              "# and copy that list to the members.\n");
        return NULL;
    }
    char *path = xasprintf("%s/" MEMBERS_YAML_KEY_LIST, self->dir);
    char *error = pki_read(path, CURVE_KEY_LIST_BYTES_MAX, &self->list);
    free(path);
    return error;
}

/* An invalid list revokes nothing, because update_list rejects it. */
static bool is_revoked(const curve_keys_job_t *self, const curve_certificate_t *pair)
{
    curve_key_list_t list;
    char *why = curve_key_list_parse(buf_slice(&self->list), &list);
    bool is_missing = !why && !curve_key_list_find(&list, pair->public_key);
    free(why);
    curve_key_list_deinit(&list);
    return is_missing && pki_exists(self->dir, MEMBERS_YAML_KEY_LIST);
}

/* Names the keys that a member's copy lacks. Whatever cannot be read in that copy counts as missing. */
static void report_added_keys(curve_keys_job_t *self, const char *dir)
{
    char *path = xasprintf("%s/" MEMBERS_YAML_KEY_LIST, dir);
    buf_t text = {0};
    curve_key_list_t copy;
    curve_key_list_t list;
    free(pki_read(path, CURVE_KEY_LIST_BYTES_MAX, &text));
    free(curve_key_list_parse(buf_slice(&text), &copy));
    free(curve_key_list_parse(buf_slice(&self->list), &list));
    for (size_t i = 0; i < list.count; i++) {
        const curve_listed_key_t *item = &list.items[i];
        if (!curve_key_list_find(&copy, item->key)) {
            char key[CURVE_KEY_TEXT + 1];
            char *user = xstrndup((const char *)item->user.data, item->user.len);
            curve_key_encode(item->key, key);
            fprintf(self->err, "%s: adding the key of %s, %s\n", path, user, key);
            self->has_added_old_key |= !curve_key_list_find(&self->new_keys, item->key);
            free(user);
        }
    }
    curve_key_list_deinit(&list);
    curve_key_list_deinit(&copy);
    buf_deinit(&text);
    free(path);
}

/* ---- directories ---- */

static char *ensure_client_pair(curve_keys_job_t *self, const char *dir, curve_certificate_t *pair)
{
    bool is_new = !pki_exists(dir, CREDENTIALS_SECRET_FILE);
    char *error = ensure_pair(dir, "native", pair);
    if (!error && !is_new && is_revoked(self, pair)) {
        fprintf(self->err,
                "%s: replacing the CURVE key pair, which is not in " MEMBERS_YAML_KEY_LIST
                "; give the client this directory only if it should have access\n",
                dir);
        is_new = true;
        curve_certificate_deinit(pair);
        error = create_pair(dir, CREDENTIALS_SECRET_FILE, pair);
        error = error ? error : pki_write_curve(dir, "native", PKI_MODE_PUBLIC, pair);
    }
    if (!error && is_new) {
        memcpy(self->new_keys.items[self->new_keys.count++].key, pair->public_key, CURVE_KEY_BYTES);
    }
    return error;
}

static char *update_client(curve_keys_job_t *self, const char *name)
{
    curve_certificate_t pair = {0};
    curve_listed_key_t listed = {.user = slice_str(name)};
    char *dir = xasprintf("%s/%s", self->dir, name);
    char *error = ensure_client_pair(self, dir, &pair);
    memcpy(listed.key, pair.public_key, CURVE_KEY_BYTES);
    error = error ? error : update_list(self, &listed);
    if (!error) {
        error = pki_write_curve(dir, CREDENTIALS_SERVER_FILE, PKI_MODE_PUBLIC, &self->server);
    }
    if (!error) {
        fprintf(self->out, "%s: native, " CREDENTIALS_SECRET_FILE ", " CREDENTIALS_SERVER_FILE "\n",
                dir);
    }
    curve_certificate_deinit(&pair);
    free(dir);
    return error;
}

/* Refuses to replace a secret key in a member's directory: it may be the only copy, and clients may depend on it. */
static char *check_member(curve_keys_job_t *self, const char *dir)
{
    if (!pki_exists(dir, CREDENTIALS_SECRET_FILE)) {
        return NULL;
    }
    curve_certificate_t own = {0};
    char *error = load(dir, CREDENTIALS_SECRET_FILE, &own);
    if (!error && memcmp(own.secret_key, self->server.secret_key, CURVE_KEY_BYTES) != 0) {
        error = xasprintf(
            "%s/" CREDENTIALS_SECRET_FILE " is not a copy of %s/" SERVER_SECRET_FILE
            ": copy it there to keep this key for all members, or remove it to replace it",
            dir, self->dir);
    }
    curve_certificate_deinit(&own);
    return error;
}

static char *update_member(curve_keys_job_t *self, const char *dir)
{
    if (pki_exists(dir, MEMBERS_YAML_KEY_LIST)) {
        report_added_keys(self, dir);
    }
    char *error = pki_write_curve(dir, CREDENTIALS_SECRET_FILE, PKI_MODE_GROUP, &self->server);
    if (!error) {
        error = pki_write(dir, MEMBERS_YAML_KEY_LIST, PKI_MODE_PUBLIC, buf_slice(&self->list));
    }
    if (!error) {
        fprintf(self->out, "%s: " CREDENTIALS_SECRET_FILE ", " MEMBERS_YAML_KEY_LIST "\n", dir);
    }
    return error;
}

/* This includes the members of earlier runs, which must accept new clients too. */
static char *for_each_member(curve_keys_job_t *self,
                             char *(*visit)(curve_keys_job_t *self, const char *dir))
{
    struct dirent **entries = NULL;
    int count = scandir(self->dir, &entries, NULL, alphasort);
    char *error = count < 0 ? xasprintf("%s: %s", self->dir, strerror(errno)) : NULL;
    for (int i = 0; i < count; i++) {
        char *dir = xasprintf("%s/%s", self->dir, entries[i]->d_name);
        char *certificate = xasprintf("%s/member.crt", dir);
        if (!error && entries[i]->d_name[0] != '.' && access(certificate, F_OK) == 0) {
            error = visit(self, dir);
        }
        free(certificate);
        free(dir);
        free(entries[i]);
    }
    free(entries);
    return error;
}

char *curve_keys_update(const char *dir, const strings_t *clients, FILE *out, FILE *err)
{
    curve_keys_job_t self = {.dir = dir, .out = out, .err = err};
    self.new_keys.items = xcalloc(clients->n + 1, sizeof *self.new_keys.items);
    char *error =
        pki_exists(dir, SERVER_SECRET_FILE) ? load(dir, SERVER_SECRET_FILE, &self.server) : NULL;
    error = error ? error : for_each_member(&self, check_member);
    curve_certificate_deinit(&self.server);
    error = error ? error : ensure_pair(dir, CREDENTIALS_SERVER_FILE, &self.server);
    error = error ? error : read_list(&self);
    for (size_t i = 0; i < clients->n && !error; i++) {
        error = update_client(&self, clients->items[i]);
    }
    error = error ? error : update_list(&self, NULL);
    if (!error) {
        error = pki_write(dir, MEMBERS_YAML_KEY_LIST, PKI_MODE_PUBLIC, buf_slice(&self.list));
    }
    error = error ? error : for_each_member(&self, update_member);
    if (self.has_added_old_key) {
        fprintf(
            err,
            "Warning: a member's list lacked an existing key, which was added. To revoke a key, "
            "delete its line in %s/" MEMBERS_YAML_KEY_LIST ", and copy that list to the members\n",
            dir);
    }
    curve_key_list_deinit(&self.new_keys);
    curve_certificate_deinit(&self.server);
    buf_deinit(&self.list);
    return error;
}
