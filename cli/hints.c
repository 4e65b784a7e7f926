#include "cli/hints.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "base/go_quote.h"
#include "messages/errors.h"
#include "net/urls.h"

void hint_values(FILE *err, const flags_t *flags, const char *name)
{
    const cli_flag_t *flag = flags_find(flags, name, strlen(name));
    char *quoted = go_quoted(flag->text, strlen(flag->text));
    fprintf(err, "Warning: %s is no value of --%s (%s)\n", quoted, name, flag->def->usage);
    free(quoted);
}

void hint_scheme(FILE *err, const char *url)
{
    if (strstr(url, "://") != NULL) {
        return;
    }
    char *completed = xasprintf("http://%s", url + strspn(url, " "));
    char *error = url_check(completed);
    char *quoted = go_quoted(url, strlen(url));
    fprintf(err, "Warning: %s is no peer URL; one is written as %s\n", quoted,
            error == NULL ? completed : "http://HOST:PORT");
    free(quoted);
    free(error);
    free(completed);
}

void hint_comparison(FILE *err)
{
    fputs(
        "Warning: the transaction has a wrong comparison; one is written as value(\"a\") = \"1\"\n",
        err);
}

void hint_changed_file(FILE *err, const char *path)
{
    fprintf(err,
            "Warning: %s is damaged, or was changed after it was saved: \"etcdutl hashkv\" changes "
            "the files that it reads\n",
            path);
}

void hint_partial_hash(FILE *err, const char *path)
{
    fprintf(err,
            "Warning: %s is truncated inside its checksum, so its contents cannot be verified\n",
            path);
}

void hint_unhealthy(FILE *err)
{
    fputs("Warning: the members must have been connected for 5 s; try again shortly, or see "
          "\"endpoint health --cluster\"\n",
          err);
}

void hint_login(FILE *err)
{
    fputs("Warning: authentication is enabled, and you are not logged in; pass --user "
          "NAME:PASSWORD\n",
          err);
}

void hint_login_if_needed(FILE *err, const char *error)
{
    if (strstr(error, api_error_text(API_USER_EMPTY))) {
        hint_login(err);
    }
}

void hint_auth_management(FILE *err)
{
    fputs("Warning: a range of keys ends after its first one, and root keeps its role while users "
          "are enforced\n",
          err);
}

void hint_versions(FILE *err)
{
    fputs("Warning: a member runs an earlier version, which does not know this; upgrade all of "
          "them first (\"endpoint status --cluster -w table\" shows their versions). In a "
          "new cluster, all members must have started once\n",
          err);
}
