#include "cli/utl/member_dirs.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <yaml.h>

#include "base/xalloc.h"
#include "cli/environment.h"
#include "store/io/io.h"

#define PACKAGED_FILE "/etc/quoral/quorald.yaml"

void member_dirs_deinit(member_dirs_t *self)
{
    free(self->data);
    free(self->wal);
    self->data = NULL;
    self->wal = NULL;
}

/* ---- the member's configuration ---- */

static const char *scalar_text(const yaml_node_t *node)
{
    return node->type == YAML_SCALAR_NODE ? (const char *)node->data.scalar.value : NULL;
}

static bool is_unset(const char *text)
{
    return !*text || strcmp(text, "~") == 0 || strcasecmp(text, "null") == 0;
}

/* Returns NULL, or why the settings are not certain. quorald has rules for merged and repeated keys, and resolves a
 * relative path in its own working directory. Guessing at these could select other data. */
static const char *read_settings(yaml_document_t *document, member_dirs_t *out)
{
    const yaml_node_t *root = yaml_document_get_root_node(document);
    if (!root || root->type != YAML_MAPPING_NODE) {
        return "it does not set data-dir";
    }
    for (const yaml_node_pair_t *pair = root->data.mapping.pairs.start;
         pair < root->data.mapping.pairs.top; pair++) {
        const char *key = scalar_text(yaml_document_get_node(document, pair->key));
        const char *value = scalar_text(yaml_document_get_node(document, pair->value));
        if (!key || strcmp(key, "<<") == 0) {
            return "it has merged or nested keys";
        }
        char **path_p = strcasecmp(key, "data-dir") == 0  ? &out->data
                        : strcasecmp(key, "wal-dir") == 0 ? &out->wal
                                                          : NULL;
        if (!path_p || (value && is_unset(value) && !*path_p)) {
            continue;
        }
        if (*path_p || !value || value[0] != '/') {
            return "data-dir or wal-dir is repeated, or is not an absolute path";
        }
        *path_p = xstrdup(value);
    }
    return out->data ? NULL : "it does not set data-dir";
}

static const char *read_file(const char *path, member_dirs_t *out)
{
    FILE *file = fopen(path, "re");
    if (!file) {
        return strerror(errno);
    }
    yaml_parser_t parser;
    yaml_document_t document;
    const char *flaw = "it is not valid YAML";
    if (!yaml_parser_initialize(&parser)) {
        abort(); /* out of memory, as in xmalloc */
    }
    yaml_parser_set_input_file(&parser, file);
    if (yaml_parser_load(&parser, &document)) {
        flaw = read_settings(&document, out);
        yaml_document_delete(&document);
    }
    yaml_parser_delete(&parser);
    (void)fclose(file); /* nothing was written */
    return flaw;
}

static const char *variable(const cli_t *cli, const char *name, const char *etcd_name)
{
    const char *value = environment_get(cli->env, name);
    return value ? value : environment_get(cli->env, etcd_name);
}

/* Sets *source_p to where the settings come from. Returns NULL, or why `out` is empty. */
static const char *read_configuration(const cli_t *cli, member_dirs_t *out, const char **source_p)
{
    const char *file = variable(cli, "QUORAL_CONFIG_FILE", "ETCD_CONFIG_FILE");
    const char *data = variable(cli, "QUORAL_DATA_DIR", "ETCD_DATA_DIR");
    const char *wal = variable(cli, "QUORAL_WAL_DIR", "ETCD_WAL_DIR");
    if (!file && data) {
        *source_p = "the environment";
        *out = (member_dirs_t){.data = xstrdup(data), .wal = wal ? xstrdup(wal) : NULL};
        return NULL;
    }
    *source_p = file ? file : PACKAGED_FILE;
    const char *flaw = read_file(*source_p, out);
    if (flaw) {
        member_dirs_deinit(out);
    }
    return flaw;
}

/* ---- other members' data ---- */

static bool is_same_dir(const char *a, const char *b)
{
    struct stat one;
    struct stat other;
    return stat(a, &one) == 0 && stat(b, &other) == 0 && one.st_dev == other.st_dev &&
           one.st_ino == other.st_ino;
}

static bool has_member(const char *dir)
{
    char *path = xasprintf("%s/member", dir);
    struct stat info;
    bool is_there = stat(path, &info) == 0 && S_ISDIR(info.st_mode);
    free(path);
    return is_there;
}

/* A member moves its own earlier data to these subdirectories. */
static bool is_earlier_data(const char *name)
{
    return slice_starts_with(slice_str(name), slice_str("before-")) ||
           slice_starts_with(slice_str(name), slice_str("set-aside"));
}

static bool is_earlier_data_of(const char *dir, const char *data_dir)
{
    char *real = realpath(dir, NULL);
    char *parent = xasprintf("%s/..", dir);
    bool is_it = real && is_earlier_data(strrchr(real, '/') + 1) && is_same_dir(parent, data_dir);
    free(parent);
    free(real);
    return is_it;
}

/* Returns the data directory of another member inside `dir`, which the caller frees, or NULL. */
static char *find_nested(const char *dir)
{
    char **names = NULL;
    size_t count = 0;
    char *found = NULL;
    (void)io_list(io_posix(), dir, &names, &count); /* on failure there are no names */
    for (size_t i = 0; i < count && !found; i++) {
        found = xasprintf("%s%s%s", dir, dir[strlen(dir) - 1] == '/' ? "" : "/", names[i]);
        if (is_earlier_data(names[i]) || !has_member(found) || is_same_dir(found, dir)) {
            free(found);
            found = NULL;
        }
    }
    io_names_free(&names, count);
    return found;
}

/* The package's standalone member leaves its data above that of the cluster which replaces it. Only the configuration
 * can say that the outer data is the member's. */
static char *check_nested(const cli_t *cli, const char *dir, bool is_configured)
{
    char *nested = *dir && has_member(dir) ? find_nested(dir) : NULL;
    char *error = NULL;
    if (nested && is_configured) {
        (void)fprintf(cli->err, "Warning: %s holds another member's data, which is not used\n",
                      nested);
    } else if (nested) {
        error = xasprintf("%s holds the data of two members: pass %s for the inner one, or set "
                          "QUORAL_DATA_DIR=%s for the outer one",
                          dir, nested, dir);
    }
    free(nested);
    return error;
}

char *member_dirs_choose(member_dirs_t *self, const cli_t *cli, const char *given)
{
    const char *source = NULL;
    *self = (member_dirs_t){0};
    const char *flaw = read_configuration(cli, self, &source);
    if (!given && flaw) {
        return xasprintf("cannot find the member's data directory in %s (%s): pass it to the "
                         "command",
                         source, flaw);
    }
    if (!given) {
        (void)fprintf(cli->err, "Using the data directory %s, from %s\n", self->data, source);
        return check_nested(cli, self->data, true);
    }
    bool is_configured = self->data && is_same_dir(given, self->data);
    if (!is_configured) {
        if (self->data && has_member(self->data) && has_member(given) &&
            !is_earlier_data_of(given, self->data)) {
            (void)fprintf(cli->err, "Warning: the data directory in %s is %s, not %s\n", source,
                          self->data, given);
        }
        member_dirs_deinit(self);
    }
    free(self->data);
    self->data = xstrdup(given);
    return check_nested(cli, given, is_configured);
}
