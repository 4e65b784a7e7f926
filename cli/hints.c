#include "cli/hints.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/redact.h"
#include "base/xalloc.h"
#include "base/text/go_quote.h"
#include "messages/errors.h"
#include "net/urls.h"

void hint_values(FILE *err, const flags_t *flags, const char *name)
{
    const cli_flag_t *flag = flags_find(flags, name, strlen(name));
    char *quoted = redact_in(go_quoted(flag->text, strlen(flag->text)), flag->text, NULL);
    fprintf(err, "Warning: %s is not a valid value for --%s (%s)\n", quoted, name,
            flag->def->usage);
    free(quoted);
}

void hint_scheme(FILE *err, const char *url)
{
    if (strstr(url, "://") != NULL || redact_check_addresses(url) != NULL) {
        return;
    }
    char *completed = xasprintf("http://%s", url + strspn(url, " "));
    char *error = url_check(completed);
    char *quoted = go_quoted(url, strlen(url));
    fprintf(err, "Warning: %s is not a valid peer URL; use the form %s\n", quoted,
            error == NULL ? completed : "http://HOST:PORT");
    free(quoted);
    free(error);
    free(completed);
}

void hint_comparison(FILE *err)
{
    fputs("Warning: the transaction has an invalid comparison; use the form value(\"a\") = \"1\"\n",
          err);
}

void hint_changed_file(FILE *err, const char *path)
{
    fprintf(err,
            "Warning: %s is damaged or was modified after it was saved; note that \"etcdutl "
            "hashkv\" modifies the files that it reads\n",
            path);
}

void hint_partial_hash(FILE *err, const char *path)
{
    fprintf(err,
            "Warning: %s is truncated inside its checksum, so its contents cannot be verified\n",
            path);
}

void hint_unknown_member(FILE *err, const char *text)
{
    char *quoted = redact_in(go_quoted(text, strlen(text)), text, NULL);
    fprintf(err, "Warning: %s is not the name of a member; see \"member list\"\n", quoted);
    free(quoted);
}

void hint_unhealthy(FILE *err)
{
    fputs("Warning: the members must have disk space, and have been connected for 5 seconds; "
          "retry shortly, or run \"endpoint overview\"\n",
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
    fputs("Warning: the end of a key range must sort after its start, and the user root and its "
          "role cannot be removed while authentication is enabled\n",
          err);
}

void hint_versions(FILE *err)
{
    fputs("Warning: a member runs an older version that does not support this feature; upgrade all "
          "members first (\"endpoint status --cluster -w table\" shows their versions)\n",
          err);
}
