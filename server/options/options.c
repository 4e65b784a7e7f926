#include "server/options/options.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/go_quote.h"
#include "base/text/confusable.h"
#include "base/text/redact.h"
#include "base/text/text.h"
#include "base/xalloc.h"
#include "server/options/founders.h"
#include "server/options/options_steps.h"

void options_note(options_t *self, log_level_t level, const char *text, const log_field_t *fields)
{
    buf_t members = {0};
    log_fields_append(&members, fields);
    self->notes =
        xgrow(self->notes, &self->note_capacity, self->note_count + 1, sizeof *self->notes);
    self->notes[self->note_count++] =
        (option_note_t){.level = level, .text = xstrdup(text), .fields = buf_take_text(&members)};
}

void options_deinit(options_t *self)
{
    for (size_t i = 0; i < self->note_count; i++) {
        free(self->notes[i].text);
        free(self->notes[i].fields);
    }
    free(self->notes);
    free(self->file);
    free(self->restore_file);
    free(self->restore_at);
    free(self->snapshot_dir);
    free(self->refuses_new);
    for (size_t i = 0; i < self->log.output_count; i++) {
        free(self->log.outputs[i]);
    }
    free(self->log.outputs);
    free(self->name);
    free(self->data_dir);
    free(self->wal_dir);
    free(self->backup_dir);
    free(self->cors);
    free(self->host_whitelist);
    free(self->known_hosts);
    free(self->initial_cluster);
    free(self->initial_cluster_token);
    free(self->discovery_srv);
    free(self->discovery_srv_name);
    free(self->dns_zone);
    free(self->secret_path);
    free(self->extra_names);
    credentials_file_deinit(&self->secret);
    free(self->peer_curve_secret_key);
    free(self->peer_curve_allowed_keys);
    free(self->native_curve_secret_key);
    free(self->native_curve_allowed_keys);
    options_deinit_tls(&self->client_tls);
    options_deinit_tls(&self->peer_tls);
    founders_deinit(&self->join.founders, &self->join.names);
    urls_deinit(&self->join.other_hosts);
    options_deinit_auth(&self->auth);
    urls_deinit(&self->listen_peer);
    urls_deinit(&self->listen_client);
    urls_deinit(&self->listen_client_http);
    urls_deinit(&self->listen_metrics);
    urls_deinit(&self->listen_dns);
    urls_deinit(&self->advertise_peer);
    urls_deinit(&self->advertise_client);
    urls_deinit(&self->listen_native);
    urls_deinit(&self->listen_publish);
    urls_deinit(&self->advertise_publish);
    *self = (options_t){0};
}

void options_list_known_hosts(options_t *self)
{
    const urls_t *advertised = &self->advertise_client;
    buf_t known = {0};
    for (size_t i = 0; i < advertised->count; i++) {
        if (!url_is_unix(&advertised->items[i])) {
            buf_printf(&known, "%s%s", known.len ? "," : "", advertised->items[i].host);
        }
    }
    free(self->known_hosts);
    self->known_hosts = buf_take_text(&known);
}

void options_set_advertised(options_t *self, const urls_t *peer, const urls_t *client)
{
    urls_copy(&self->advertise_peer, peer);
    urls_copy(&self->advertise_client, client);
    options_list_known_hosts(self);
}

void options_refuse_new(options_t *self, char *reason)
{
    if (self->refuses_new) {
        free(reason);
    } else {
        self->refuses_new = reason;
    }
}

/* The flag whose name begins here, with its dashes and `len` bytes long; FLAG_COUNT = none does. */
static flag_t flag_at(const char *text, size_t *len)
{
    if (strncmp(text, "--", 2) != 0) {
        return FLAG_COUNT;
    }
    *len = 2 + strspn(text + 2, "abcdefghijklmnopqrstuvwxyz0123456789-");
    return flag_find(text + 2, *len - 2);
}

char *options_locate(const options_t *self, char *text)
{
    if (!self->file) {
        return text;
    }
    buf_t lines = {0};
    buf_t rest = {0};
    for (const char *c = text; *c;) {
        size_t len = 0;
        bool is_quoted = c > text && c[-1] == '"'; /* as the file has it */
        flag_t flag = is_quoted ? FLAG_COUNT : flag_at(c, &len);
        if (flag == FLAG_COUNT) {
            buf_byte(&rest, (uint8_t)*c++);
            continue;
        }
        const option_place_t *place = &self->places[flag];
        if (place->key) {
            buf_printf(&lines, "%sline %zu", lines.len ? ", " : "", place->line);
        }
        const char *key = place->key ? place->key : flag_info(flag)->name;
        buf_text(&rest, key);
        c += len;
    }
    char *located = xasprintf("configuration file %s: %.*s%s%.*s", self->file, (int)lines.len,
                              (const char *)lines.data, lines.len ? ": " : "", (int)rest.len,
                              (const char *)rest.data);
    buf_deinit(&lines);
    buf_deinit(&rest);
    free(text);
    return located;
}

/* The one way out for everything that is wrong but well-formed. Takes the error. */
static int fail(options_t *self, char *error)
{
    options_note(self, LEVEL_FATAL, "failed to verify flags", LOG_FIELDS(log_text("error", error)));
    free(error);
    return 1;
}

static int load_file(flag_set_t *flags, const char *path, options_read_t read_file, options_t *self)
{
    buf_t content = {0};
    char *error = read_file(path, &content);
    self->file = error ? redact(path) : xstrdup(path);
    if (!error) {
        error = options_parse_yaml(flags, buf_slice(&content), self);
    }
    buf_deinit(&content);
    if (error) {
        return fail(self, options_locate(self, error));
    }
    /* Listening elsewhere without advertising it is an error on the command line only. */
    flags->values[FLAG_ADVERTISE_CLIENT].is_set = true;
    options_note(self, LEVEL_INFO,
                 "loaded server configuration, other configuration command line flags and "
                 "environment variables will be ignored if provided",
                 LOG_FIELDS(log_text("path", path)));
    return 0;
}

static slice_t without_final_slashes(const char *path)
{
    size_t len = strlen(path);
    while (len > 1 && path[len - 1] == '/') {
        len--;
    }
    return slice(path, len);
}

/* A file replaces command line and environment altogether. */
static int load_values(flag_set_t *flags, char *const *environment, options_read_t read_file,
                       options_t *self)
{
    const char *path = flags->values[FLAG_CONFIG_FILE].text;
    if (*path == '\0') {
        int code = options_env_value(FLAG_CONFIG_FILE, environment, self, &path);
        if (code != 0) {
            return code;
        }
    }
    if (*path == '\0') {
        return options_parse_env(flags, environment, self);
    }
    const char *secret = "";
    bool wants_secret =
        flags->values[FLAG_SECRET].is_set ||
        (options_env_value(FLAG_SECRET, environment, self, &secret) == 0 && *secret);
    self->file_hides_cert_auth = options_is_enabled(flags, FLAG_CLIENT_CERT_AUTH, environment);
    char *copy = xstrdup(path);
    char *ignored_dir = xstrdup(flags->values[FLAG_DATA_DIR].text);
    flag_set_deinit(flags);
    flag_set_init(flags);
    int code = load_file(flags, copy, read_file, self);
    free(copy);
    bool names_two =
        *ignored_dir && !slice_equal(without_final_slashes(ignored_dir),
                                     without_final_slashes(flags->values[FLAG_DATA_DIR].text));
    free(ignored_dir);
    /* Otherwise, a restore into a scratch directory would replace the data of the file's member. */
    if (code == 0 && names_two && self->action != OPTIONS_RUN) {
        return fail(self,
                    xasprintf("--data-dir differs from data-dir in %s: remove either the flag, "
                              "or --config-file and QUORAL_CONFIG_FILE",
                              self->file));
    }
    if (code == 0 && wants_secret && !flags->values[FLAG_SECRET].is_set) {
        return fail(self, xasprintf("--secret and QUORAL_SECRET are ignored with a configuration "
                                    "file: set `secret` in %s",
                                    self->file));
    }
    return code;
}

static char *explain_stray(const char *stray)
{
    if (strcmp(stray, "init") == 0) {
        return xstrdup("to create a cluster secret, run `quoralutl init`");
    }
    char *shown = redact_unknown(stray);
    char *quoted = quoted_as_typed(shown);
    free(shown);
    const confusable_t *trap = confusable_at_start(slice_str(stray));
    bool is_switch = strcmp(stray, "true") == 0 || strcmp(stray, "false") == 0;
    char *error = trap ? xasprintf("%s is not a valid flag: it begins with %s", quoted, trap->name)
                  : is_switch ? xasprintf("%s is not a valid flag: attach a boolean value with =, "
                                          "as in --client-cert-auth=%s",
                                          quoted, stray)
                              : xasprintf("%s is not a valid flag", quoted);
    free(quoted);
    return error;
}

static bool names_key_file(flag_t flag)
{
    const char *name = flag_info(flag)->name;
    return flag == FLAG_SECRET || strstr(name, "-curve-") ||
           (text_ends_with(name, "-file") && flag != FLAG_CONFIG_FILE);
}

/* redact only guesses, so a path that exists is never refused. */
static bool is_misplaced_secret(const char *path, options_read_t read_file)
{
    buf_t content = {0};
    char *why = redact_applies(path) ? read_file(path, &content) : NULL;
    bool is_missing = why && slice_starts_with(slice_str(why), slice_str("open:"));
    buf_wipe(&content);
    free(why);
    return is_missing;
}

#define TAKES_PATH "takes the path of a readable file, not its content or a URL"

/* Refuses a secret in place of a path, before any check or log line repeats it. */
static char *check_paths(const flag_set_t *flags, options_read_t read_file, const options_t *self)
{
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        if (names_key_file((flag_t)i) && is_misplaced_secret(flags->values[i].text, read_file)) {
            return options_locate(self, xasprintf("--%s " TAKES_PATH, flag_info((flag_t)i)->name));
        }
    }
    return self->restore_file && is_misplaced_secret(self->restore_file, read_file)
               ? xstrdup("restore " TAKES_PATH)
               : NULL;
}

static int parse(flag_set_t *flags, int argc, char *const *argv, char *const *environment,
                 options_read_t read_file, options_t *self, char **message)
{
    bool help = false;
    const char *stray = NULL;
    int code = options_parse_args(flags, argc, argv, &help, &stray, self, message);
    if (code != 0) {
        return code;
    }
    if (help) {
        return 0;
    }
    if (stray) {
        return fail(self, explain_stray(stray));
    }
    if (flags->values[FLAG_VERSION].yes) {
        self->action = OPTIONS_VERSION;
        return 0;
    }
    if (flags->values[FLAG_PRINT_WIRING].yes) {
        self->action = OPTIONS_PRINT_WIRING;
        return 0;
    }
    if (flags->values[FLAG_HEALTH].yes) {
        self->action = OPTIONS_HEALTH;
        return 0;
    }
    bool only_checks = flags->values[FLAG_CHECK_CONFIG].yes; /* a file replaces the flags */
    code = load_values(flags, environment, read_file, self);
    if (code == 0 && options_needs_packaged_file(flags, self)) {
        code = load_file(flags, "/etc/quoral/quorald.yaml", read_file, self);
        if (code != 0) {
            return fail(self, xstrdup("if the member does not use that file, pass the flags or "
                                      "--config-file that it runs with"));
        }
    }
    if (code != 0) {
        return code;
    }
    char *misuse = check_paths(flags, read_file, self);
    misuse = misuse ? misuse : options_check_command(flags, self);
    if (misuse) {
        return fail(self, misuse);
    }
    self->compacts_when_full = options_compacts_when_full(flags, environment);
    size_t checked = self->note_count;
    options_check_bitnami(flags, environment, self);
    char *error = options_prepare_exposure(environment, self);
    error = error ? error : options_prepare_secret(flags, read_file, self);
    error = error ? error : options_prepare_join(flags, self);
    error = error ? error : options_check(flags, self);
    error = error ? error : options_check_join(flags, self);
    error = error ? error : options_check_exposure(flags, environment, self);
    options_check_suspicious(flags, self);
    for (unsigned i = 0; i < FLAG_COUNT && error; i++) {
        error = redact_in(error, flags->values[i].text, NULL);
    }
    for (; checked < self->note_count; checked++) {
        self->notes[checked].text = options_locate(self, self->notes[checked].text);
    }
    self->action = only_checks ? OPTIONS_CHECK_CONFIG : self->action;
    return error ? fail(self, options_locate(self, error)) : 0;
}

int options_parse(int argc, char *const *argv, char *const *environment, options_read_t read_file,
                  options_t *self, char **message)
{
    flag_set_t flags;
    flag_set_init(&flags);
    *message = NULL;
    int code = parse(&flags, argc, argv, environment, read_file, self, message);
    flag_set_deinit(&flags);
    return code;
}

/* A member of etcd that listens on 0.0.0.0 advertises the machine's address by default. Returns whether
 * --initial-cluster is valid with any of this machine's addresses in that place. */
static bool bootstrap_with_own_address(const options_t *self, bootstrap_cfg_t cfg, bootstrap_t *out)
{
    if (self->advertise_peer_is_given || self->listen_peer.count == 0 ||
        strcmp(self->listen_peer.items[0].host, "0.0.0.0") != 0) {
        return false;
    }
    url_t own = self->advertise_peer.items[0];
    own.host = (char[]){""};
    own.port = self->listen_peer.items[0].port;
    cfg.peer_urls = &(urls_t){.items = &own, .count = 1};
    bootstrap_deinit(out);
    char *error = bootstrap_read(&cfg, out);
    bool is_valid = !error;
    free(error);
    return is_valid;
}

char *options_explain_refusal(const options_t *self)
{
    return options_locate(self, xstrdup(self->refuses_new));
}

char *options_bootstrap(const options_t *self, const host_lookup_t *names, bootstrap_t *out)
{
    const bootstrap_cfg_t cfg = {.name = self->name,
                                 .cluster = self->initial_cluster,
                                 .is_given = self->has_initial_cluster,
                                 .token = self->initial_cluster_token,
                                 .peer_urls = &self->advertise_peer,
                                 .is_joining = self->join_existing,
                                 .names = names};
    char *error = bootstrap_read(&cfg, out);
    if (error && bootstrap_with_own_address(self, cfg, out)) {
        free(error);
        error = NULL;
    }
    if (self->refuses_new) { /* it is the likely cause of any other error */
        free(error);
        return options_explain_refusal(self);
    }
    return error ? options_locate(self, error) : NULL;
}
