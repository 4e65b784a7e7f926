#include "cli/endpoints.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "cli/environment.h"
#include "client/native/connection/client_credentials_shell.h"
#include "messages/endpoint_list.h"

void endpoints_normalize(strings_t *list)
{
    strings_t normalized = {0};
    slice_t entry;
    for (size_t i = 0; i < list->n; i++) {
        const char *rest = list->items[i];
        while (endpoint_list_next(&rest, &entry)) {
            char *text = xstrndup(entry.data, entry.len);
            strings_add(&normalized, text);
            free(text);
        }
    }
    strings_deinit(list);
    *list = normalized;
}

/* Client endpoints from a source of higher precedence leave the flag unset, so that those members are asked. */
static void apply_native_default(cli_t *cli, bool has_flag, bool has_variable)
{
    cli_flag_t *flag = flags_find(&cli->flags, "native-endpoints", strlen("native-endpoints"));
    const char *value = environment_get(cli->env, NATIVE_ENDPOINTS_VARIABLE);
    value = value || has_variable ? value : cli->credentials.native_endpoints;
    if (flag && !flag->changed && !has_flag && value) {
        free(flags_set(flag, value));
    }
}

void endpoints_apply_defaults(cli_t *cli)
{
    cli_flag_t *flag = flags_find(&cli->flags, "endpoints", strlen("endpoints"));
    const char *variable = environment_get(cli->env, "QUORAL_ENDPOINTS");
    const char *value = variable ? variable : cli->credentials.endpoints;
    bool has_ctl_variable = environment_value(cli->env, "ENDPOINTS")[0] != '\0';
    if (has_ctl_variable && variable && !flags_is(flag, variable)) {
        (void)fputs("Warning: QUORAL_ENDPOINTS is ignored, because ETCDCTL_ENDPOINTS or "
                    "QUORALCTL_ENDPOINTS is set\n",
                    cli->err);
    }
    apply_native_default(cli, flag->changed && !has_ctl_variable, variable || has_ctl_variable);
    cli->has_default_endpoints = !flag->changed;
    if (!flag->changed && value) {
        strings_deinit(&flag->strings);
        strings_add(&flag->strings, value);
        flag->changed = true;
    }
    endpoints_normalize(&flag->strings);
}
