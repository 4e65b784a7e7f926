#include "cli/tls_flags.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/xalloc.h"
#include "cli/environment.h"
#include "client/native/connection/client_credentials_shell.h"
#include "net/credentials_file_shell.h"
#include "net/tls/tls_issue.h"

static const cli_flag_t *find(const cli_t *cli, const char *prefix, const char *name)
{
    char *full = xasprintf("%s%s", prefix, name);
    const cli_flag_t *flag = flags_find(&cli->flags, full, strlen(full));
    free(full);
    return flag;
}

static void set_text(cli_t *cli, const char *name, const char *value)
{
    cli_flag_t *flag = flags_find(&cli->flags, name, strlen(name));
    free(flag->text);
    flag->text = xstrdup(value);
}

static int use_file(cli_t *cli, const char *flag, const char *file)
{
    char *path = xasprintf("%s/%s", flags_string(&cli->flags, "credentials"), file);
    int code = EXIT_DONE;
    if (access(path, R_OK) != 0) {
        code = cli_fail(
            cli, EXIT_BAD_ARGS,
            "--credentials: %s: %s (expected a client's directory from `quoralutl certificates`)",
            path, strerror(errno));
    }
    set_text(cli, flag, path);
    free(path);
    return code;
}

int tls_flags_apply_credentials(cli_t *cli)
{
    const char *variable = environment_get(cli->env, CREDENTIALS_VARIABLE);
    bool has_flag = flags_changed(&cli->flags, "credentials");
    if (!has_flag && !variable) {
        return EXIT_DONE;
    }
    if (!has_flag) {
        set_text(cli, "credentials", variable);
    }
    char *error =
        client_credentials_load(flags_string(&cli->flags, "credentials"), &cli->credentials);
    if (error) {
        int code = cli_fail(cli, EXIT_BAD_ARGS, "%s: %s",
                            has_flag ? "--credentials" : CREDENTIALS_VARIABLE, error);
        free(error);
        return code;
    }
    if (cli->credentials.user) {
        return EXIT_DONE;
    }
    int code = flags_changed(&cli->flags, "cacert") ? EXIT_DONE : use_file(cli, "cacert", "ca.crt");
    if (!flags_changed(&cli->flags, "cert") && !flags_changed(&cli->flags, "key")) {
        code = code != 0 ? code : use_file(cli, "cert", "client.crt");
        code = code != 0 ? code : use_file(cli, "key", "client.key");
    }
    return code;
}

/* Supplies from the credentials file what no flag overrides. */
static void use_credentials(const cli_t *cli, const credentials_file_t *file,
                            const tls_paths_t *paths, tls_cfg_t *cfg)
{
    const char *path = flags_string(&cli->flags, "credentials");
    if (!paths->ca[0]) {
        cfg->ca = (tls_file_t){.bytes = slice_str(file->ca), .path = path};
        cfg->is_strict = true;
    }
    if (!paths->certificate[0]) {
        cfg->certificate = (tls_file_t){.bytes = slice_str(file->certificate), .path = path};
        cfg->key = (tls_file_t){.bytes = slice_str(file->key), .path = path};
    }
}

static tls_paths_t read_paths(const cli_t *cli, const char *prefix)
{
    const cli_flag_t *certificate = find(cli, prefix, "cert");
    const cli_flag_t *key = find(cli, prefix, "key");
    const cli_flag_t *ca = find(cli, prefix, "cacert");
    return (tls_paths_t){.certificate = certificate->text,
                         .key = key->text,
                         .ca = ca->text,
                         .certificate_flag = certificate->def->name,
                         .key_flag = key->def->name,
                         .ca_flag = ca->def->name,
                         .allows_pipes = true,
                         .earlier = cli->tls.files};
}

static tls_cfg_t read_cfg(const cli_t *cli, const char *prefix)
{
    const cli_flag_t *skips = find(cli, prefix, "insecure-skip-tls-verify");
    return (tls_cfg_t){.verifies = skips == NULL || !skips->yes};
}

/* ---- a replaced credentials file ---- */

/* Takes *file if it has a new credential. Returns NULL, or an error that the caller frees. */
static char *take_credential(cli_t *cli, credentials_file_t *file)
{
    cli_rotation_t *self = &cli->rotation;
    const credentials_file_t *last = self->file.user ? &self->file : &cli->credentials;
    if (strcmp(file->certificate, last->certificate) == 0) {
        return NULL;
    }
    char *error = NULL;
    tls_paths_t paths = read_paths(cli, "");
    tls_cfg_t cfg = read_cfg(cli, "");
    use_credentials(cli, file, &paths, &cfg);
    tls_files_t *files = tls_files_new(&paths, &cfg, &error);
    if (!files) {
        return error;
    }
    if (!cli->tls.candidate) { /* so the last credential is in use */
        free(self->current_ca);
        self->current_ca = xstrdup(last->ca);
    }
    bool is_same_secret = strcmp(file->ca, self->current_ca) == 0;
    if (!is_same_secret) {
        (void)fprintf(cli->err, "Warning: %s has a new credential" CREDENTIALS_OTHER_SECRET "\n",
                      flags_string(&cli->flags, "credentials"));
    }
    grpc_tls_replace(&cli->tls, &files, is_same_secret);
    credentials_file_deinit(&self->file);
    self->file = *file;
    *file = (credentials_file_t){0};
    return NULL;
}

static void reload(void *arg)
{
    cli_t *cli = arg;
    cli_rotation_t *self = &cli->rotation;
    credentials_file_t file;
    char *problem = credentials_file_read(flags_string(&cli->flags, "credentials"), &file);
    problem = problem ? problem : take_credential(cli, &file);
    credentials_file_deinit(&file);
    if (problem && (!self->problem || strcmp(problem, self->problem) != 0)) {
        (void)fprintf(cli->err, "Warning: keeping the current credential: %s\n", problem);
    }
    free(self->problem);
    self->problem = problem;
}

/* ---- life cycle ---- */

void tls_flags_deinit(cli_t *cli)
{
    grpc_tls_deinit(&cli->tls);
    credentials_file_deinit(&cli->rotation.file);
    free(cli->rotation.current_ca);
    free(cli->rotation.problem);
}

int tls_flags_read(cli_t *cli, const char *prefix, grpc_tls_t *tls)
{
    tls_paths_t paths = read_paths(cli, prefix);
    tls_cfg_t cfg = read_cfg(cli, prefix);
    if (!paths.certificate[0] != !paths.key[0]) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "KeyFile and CertFile must both be present[key: %s, cert: %s]", paths.key,
                        paths.certificate);
    }
    if (!prefix[0] && cli->credentials.user) {
        use_credentials(cli, &cli->credentials, &paths, &cfg);
    }
    bool has_files = paths.certificate[0] || paths.ca[0] || cfg.ca.path;
    if (!has_files && cfg.verifies && find(cli, prefix, "insecure-transport")->yes) {
        return EXIT_DONE;
    }
    char *error = NULL;
    *tls = (grpc_tls_t){.is_wanted = true,
                        .files = tls_files_new(&paths, &cfg, &error),
                        .name = cfg.ca.path ? TLS_MEMBER_HOST : NULL,
                        .reload = cfg.certificate.path ? reload : NULL,
                        .arg = cli};
    int code = tls->files != NULL ? EXIT_DONE : cli_fail(cli, EXIT_BAD_ARGS, "%s", error);
    char *damage = tls->files != NULL ? tls_files_damage(tls->files) : NULL;
    if (damage != NULL) {
        fprintf(cli->err, "Warning: skipped damaged PEM data: %s\n", damage);
    }
    free(damage);
    free(error);
    return code;
}
