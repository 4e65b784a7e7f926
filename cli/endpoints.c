#include "cli/endpoints.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/redact.h"
#include "base/xalloc.h"
#include "cli/environment.h"
#include "cli/local_member.h"
#include "client/grpc/grpc_endpoint.h"
#include "client/native/connection/client_credentials_shell.h"
#include "messages/endpoint_list.h"
#include "net/urls.h"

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

void endpoints_list_ports(const strings_t *list, strings_t *ports)
{
    for (size_t i = 0; i < list->n; i++) {
        grpc_endpoint_t parsed;
        if (grpc_endpoint_parse(list->items[i], &parsed) == 0 && parsed.port &&
            !strings_contain(ports->items, ports->n, parsed.port)) {
            strings_add(ports, parsed.port);
        }
        grpc_endpoint_deinit(&parsed);
    }
}

bool endpoints_is_local(const char *url)
{
    urls_t parsed = {0};
    struct in_addr address;
    free(urls_parse_each(&parsed, &url, 1));
    const char *host =
        parsed.count && !url_is_unix(parsed.items) ? parsed.items->host : "localhost";
    bool is_it = strcmp(host, "localhost") == 0 || strcmp(host, "::1") == 0 ||
                 url_host_is_any(host) ||
                 (inet_pton(AF_INET, host, &address) == 1 &&
                  ntohl(address.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET);
    urls_deinit(&parsed);
    return is_it;
}

const char *endpoints_choose_url(const Etcdserverpb__Member *member)
{
    const char *best = NULL;
    for (size_t i = 0; i < member->n_clienturls; i++) {
        if (!best || (endpoints_is_local(best) && !endpoints_is_local(member->clienturls[i]))) {
            best = member->clienturls[i];
        }
    }
    return best;
}

/* ---- conflicting variables ---- */

/* Returns the addresses without their schemes. */
static strings_t addresses_of(const char *list)
{
    strings_t addresses = {0};
    slice_t entry;
    while (endpoint_list_next(&list, &entry)) {
        char *text = xstrndup(entry.data, entry.len);
        const char *scheme_end = strstr(text, "://");
        strings_add(&addresses, scheme_end ? scheme_end + strlen("://") : text);
        free(text);
    }
    return addresses;
}

static bool contains_all(const strings_t *list, const strings_t *part)
{
    for (size_t i = 0; i < part->n; i++) {
        if (!strings_contain(list->items, list->n, part->items[i])) {
            return false;
        }
    }
    return true;
}

static bool are_same_addresses(const char *one, const char *other)
{
    strings_t a = addresses_of(one);
    strings_t b = addresses_of(other);
    bool is_same = contains_all(&a, &b) && contains_all(&b, &a);
    strings_deinit(&a);
    strings_deinit(&b);
    return is_same;
}

static bool are_same_file(const char *one, const char *other)
{
    struct stat a;
    struct stat b;
    return strcmp(one, other) == 0 || (stat(one, &a) == 0 && stat(other, &b) == 0 &&
                                       a.st_dev == b.st_dev && a.st_ino == b.st_ino);
}

char *endpoints_check_variables(const cli_t *cli)
{
    char *error = environment_check_shared(&cli->flags, cli->env, "endpoints", are_same_addresses);
    error = error ? error
                  : environment_check_shared(&cli->flags, cli->env, "native-endpoints",
                                             are_same_addresses);
    return error ? error
                 : environment_check_shared(&cli->flags, cli->env, "credentials", are_same_file);
}

/* ---- defaults ---- */

/* Does for a default what flags_set does for a flag. `variable` is the list's source, unless that is unset. */
static int check_default(cli_t *cli, const char *list, const char *variable)
{
    const char *problem = redact_check_addresses(list);
    const char *source = environment_get(cli->env, variable) ? variable : "the credentials file";
    return problem ? cli_fail(cli, EXIT_BAD_ARGS, "%s: %s", source, problem) : EXIT_DONE;
}

/* Client endpoints from a source of higher precedence leave the flag unset, so that those members are asked. */
static int apply_native_default(cli_t *cli, bool has_flag, bool overrides_file)
{
    cli_flag_t *flag = flags_find(&cli->flags, "native-endpoints", strlen("native-endpoints"));
    const char *value = environment_get(cli->env, NATIVE_ENDPOINTS_VARIABLE);
    value = value || overrides_file ? value : cli->credentials.native_endpoints;
    if (flag && !flag->changed && !has_flag && value) {
        free(flags_set(flag, value));
        return check_default(cli, value, NATIVE_ENDPOINTS_VARIABLE);
    }
    return EXIT_DONE;
}

/* Returns whether the command uses only the ZeroMQ port, and the user has chosen the addresses. */
static bool has_native_endpoints(cli_t *cli)
{
    const cli_flag_t *flag =
        flags_find(&cli->flags, "native-endpoints", strlen("native-endpoints"));
    bool may_ask_health = flags_find(&cli->flags, "health", strlen("health")) &&
                          (flags_changed(&cli->flags, "health") || isatty(fileno(cli->out)));
    return flag && !may_ask_health &&
           (flag->changed || environment_get(cli->env, NATIVE_ENDPOINTS_VARIABLE));
}

int endpoints_apply_defaults(cli_t *cli)
{
    cli_flag_t *flag = flags_find(&cli->flags, "endpoints", strlen("endpoints"));
    const char *variable = environment_get(cli->env, "QUORAL_ENDPOINTS");
    char *local = NULL;
    int code = flag->changed || variable
                   ? EXIT_DONE
                   : local_member_endpoints(cli, has_native_endpoints(cli), &local);
    const char *value = variable ? variable : local ? local : cli->credentials.endpoints;
    bool has_ctl_variable = environment_value(cli->env, "ENDPOINTS")[0] != '\0';
    code = code ? code
                : apply_native_default(cli, flag->changed && !has_ctl_variable,
                                       variable || has_ctl_variable || local);
    cli->has_local_member = local != NULL;
    cli->has_default_endpoints = !flag->changed;
    if (!flag->changed && value) {
        code = code ? code : check_default(cli, value, "QUORAL_ENDPOINTS");
        strings_deinit(&flag->strings);
        strings_add(&flag->strings, value);
        flag->changed = true;
    }
    endpoints_normalize(&flag->strings);
    free(local);
    return code;
}
