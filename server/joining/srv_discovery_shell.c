#include "server/joining/srv_discovery_shell.h"

#include <ldns/ldns.h>
#include <netdb.h>
#include <resolv.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"

enum { SRV_PORT = 2, SRV_TARGET = 3, SRV_FIELDS = 4 }; /* RFC 2782 */

static char *append_url(const ldns_rr *record, const char *scheme, buf_t *urls)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    if (ldns_rr_get_type(record) != LDNS_RR_TYPE_SRV || ldns_rr_rd_count(record) != SRV_FIELDS) {
        return NULL;
    }
    char *target = ldns_rdf2str(ldns_rr_rdf(record, SRV_TARGET));
    char *error = NULL;
    if (!target || target[strspn(target, allowed)] != '\0') {
        error = xstrdup("a target is not a host name");
    } else if (strlen(target) > 1) { /* "." means that there is no such service */
        buf_printf(urls, "%s%s://%.*s:%u", urls->len ? "," : "", scheme, (int)strlen(target) - 1,
                   target, ldns_rdf2native_int16(ldns_rr_rdf(record, SRV_PORT)));
    }
    free(target);
    return error;
}

static char *append_answer(slice_t answer, const char *scheme, buf_t *urls)
{
    ldns_pkt *packet = NULL;
    if (ldns_wire2pkt(&packet, answer.data, answer.len) != LDNS_STATUS_OK) {
        return xstrdup("the response is malformed");
    }
    const ldns_rr_list *records = ldns_pkt_answer(packet);
    char *error = NULL;
    for (size_t i = 0; i < ldns_rr_list_rr_count(records) && !error; i++) {
        error = append_url(ldns_rr_list_rr(records, i), scheme, urls);
    }
    ldns_pkt_free(packet);
    return error;
}

/* If the query fails, appends the name and the reason to `failures`. A domain usually has only one of the services. */
static char *query(const options_t *options, const char *scheme, const char *service, buf_t *urls,
                   buf_t *failures)
{
    const char *suffix = options->discovery_srv_name;
    char *name =
        xasprintf("_%s%s%s._tcp.%s", service, *suffix ? "-" : "", suffix, options->discovery_srv);
    uint8_t *answer = xmalloc(NS_MAXMSG);
    int len = res_search(name, ns_c_in, ns_t_srv, answer, NS_MAXMSG);
    char *error = NULL;
    if (len < 0 || len > NS_MAXMSG) {
        buf_printf(failures, "; %s: %s", name, hstrerror(h_errno));
    } else {
        error = append_answer(slice(answer, (size_t)len), scheme, urls);
    }
    free(answer);
    free(name);
    return error;
}

char *srv_discovery_look_up(const options_t *options, urls_t *found)
{
    buf_t urls = {0};
    buf_t failures = {0};
    char *reason = query(options, "https", "etcd-server-ssl", &urls, &failures);
    reason = reason ? reason : query(options, "http", "etcd-server", &urls, &failures);
    char *list = buf_take_text(&urls);
    char *failed = buf_take_text(&failures);
    if (!reason) {
        reason = *list ? urls_parse(found, list) : xasprintf("no member was found%s", failed);
    }
    char *error =
        reason ? xasprintf("error querying DNS SRV records (--discovery-srv): %s", reason) : NULL;
    free(reason);
    free(failed);
    free(list);
    return error;
}
