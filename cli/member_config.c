#include "cli/member_config.h"

#include <stdlib.h>

#include "base/file_shell.h"
#include "base/xalloc.h"
#include "cli/environment.h"
#include "messages/limits.h"
#include "messages/yaml/yaml_setting.h"

#define PACKAGED_FILE "/etc/quoral/quorald.yaml"

static const char *variable(char *const *env, const char *name, const char *etcd_name)
{
    const char *value = environment_get(env, name);
    return value ? value : environment_get(env, etcd_name);
}

/* Returns NULL, or why the directory is not certain. quorald resolves a relative path in its own working directory, so
 * guessing could select other data. */
static const char *read_dir(slice_t content, const char *name, char **path_p)
{
    yaml_setting_t setting = yaml_setting_find(content, name);
    *path_p = setting.value;
    if (setting.doubt == YAML_SETTING_INVALID) {
        return "it is not valid YAML";
    }
    if (setting.doubt == YAML_SETTING_MERGED) {
        return "it has merged or nested keys";
    }
    return setting.doubt == YAML_SETTING_AMBIGUOUS || (setting.value && setting.value[0] != '/')
               ? "data-dir or wal-dir is repeated, or is not an absolute path"
               : NULL;
}

static const char *read_dirs(member_config_t *self, slice_t content)
{
    const char *flaw = read_dir(content, "data-dir", &self->data_dir);
    flaw = flaw ? flaw : read_dir(content, "wal-dir", &self->wal_dir);
    if (flaw || !self->data_dir) {
        member_config_deinit(self);
        return flaw ? flaw : "it does not set data-dir";
    }
    return NULL;
}

static bool may_set_secret(slice_t content)
{
    yaml_setting_t secret = yaml_setting_find(content, "secret");
    free(secret.value);
    return secret.is_present || secret.doubt == YAML_SETTING_INVALID;
}

void member_config_init(member_config_t *self, char *const *env)
{
    const char *file = variable(env, "QUORAL_CONFIG_FILE", "ETCD_CONFIG_FILE");
    const char *data = variable(env, "QUORAL_DATA_DIR", "ETCD_DATA_DIR");
    const char *wal = variable(env, "QUORAL_WAL_DIR", "ETCD_WAL_DIR");
    *self = (member_config_t){.source = file ? file : PACKAGED_FILE};
    buf_t content = {0};
    const char *problem =
        file_problem(file_read(self->source, LIMIT_CONFIG_FILE_BYTES, 0, &content));
    self->has_secret =
        environment_get(env, "QUORAL_SECRET") || (!problem && may_set_secret(buf_slice(&content)));
    if (!file && data) {
        self->source = "the environment";
        self->data_dir = xstrdup(data);
        self->wal_dir = wal ? xstrdup(wal) : NULL;
    } else {
        self->flaw = problem ? problem : read_dirs(self, buf_slice(&content));
    }
    buf_deinit(&content);
}

void member_config_deinit(member_config_t *self)
{
    free(self->data_dir);
    free(self->wal_dir);
    self->data_dir = NULL;
    self->wal_dir = NULL;
}
