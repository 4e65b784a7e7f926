#include "net/tls/tls_constraints.h"

#include <arpa/inet.h>

#include "base/text/go_quote.h"
#include "base/xalloc.h"
#include "net/tls/tls_certificate.h"
#include "net/tls/tls_names.h"

typedef STACK_OF(GENERAL_SUBTREE) subtrees_t;

/* One subject alternative name, prepared for comparisons. */
typedef struct {
    int type;
    const char *label; /* for messages */
    slice_t value;
    slice_t domain; /* of a DNS name, an email address or a URI */
} alt_name_t;

static bool is_in_range(slice_t address, slice_t range)
{
    bool is_inside = range.len == 2 * address.len;
    for (size_t i = 0; is_inside && i < address.len; i++) {
        is_inside = ((address.data[i] ^ range.data[i]) & range.data[address.len + i]) == 0;
    }
    return is_inside;
}

static bool is_ipv4_mapped(slice_t address)
{
    static const uint8_t prefix[12] = {[10] = 0xff, [11] = 0xff};
    return slice_starts_with(address, slice(prefix, sizeof prefix));
}

static bool is_covered(const alt_name_t *name, slice_t constraint, bool is_exclusion)
{
    if (name->type == GEN_IPADD) {
        /* Go matches an IPv4-mapped address only against a range that is in the same form. */
        if (!is_ipv4_mapped(name->value) || is_ipv4_mapped(constraint)) {
            return is_in_range(name->value, constraint);
        }
        /* The address matches an IPv4 host, so it must not get past an IPv4 exclusion either. */
        return is_exclusion && is_in_range(slice_skip(name->value, 12), constraint);
    }
    bool is_within = name->type == GEN_EMAIL ? tls_name_mailbox_is_within(name->value, constraint)
                                             : tls_name_is_within(name->domain, constraint);
    return is_within || (is_exclusion && tls_name_expands_to(name->domain, constraint));
}

typedef enum { UNCONSTRAINED, COVERED, NOT_COVERED } coverage_t;

static coverage_t find_coverage(const alt_name_t *name, const subtrees_t *subtrees,
                                bool is_exclusion)
{
    coverage_t coverage = UNCONSTRAINED;
    for (int i = 0; coverage != COVERED && i < sk_GENERAL_SUBTREE_num(subtrees); i++) {
        const GENERAL_NAME *base = sk_GENERAL_SUBTREE_value(subtrees, i)->base;
        if (base->type == name->type) {
            slice_t constraint = tls_asn1_slice(base->type == GEN_IPADD ? base->d.ip : base->d.ia5);
            coverage = is_covered(name, constraint, is_exclusion) ? COVERED : NOT_COVERED;
        }
    }
    return coverage;
}

static char *explain(const alt_name_t *name, const char *problem)
{
    char address[INET6_ADDRSTRLEN] = "";
    buf_t text = {0};
    if (name->type == GEN_IPADD) {
        inet_ntop(name->value.len == 4 ? AF_INET : AF_INET6, name->value.data, address,
                  sizeof address);
    }
    buf_printf(&text, "%s ", name->label);
    buf_go_quoted(&text, name->type == GEN_IPADD ? slice_str(address) : name->value);
    buf_printf(&text, " %s", problem);
    return buf_take_text(&text);
}

static char *check_name(const NAME_CONSTRAINTS *constraints, const GENERAL_NAME *general)
{
    alt_name_t name = {.type = general->type};
    slice_t local = {0};
    bool is_valid = true;
    switch (general->type) {
    case GEN_IPADD:
        name.label = "IP address";
        name.value = tls_asn1_slice(general->d.ip);
        break;
    case GEN_DNS:
        name.label = "DNS name";
        name.value = name.domain = tls_asn1_slice(general->d.ia5);
        is_valid = tls_name_is_domain(name.domain);
        break;
    case GEN_EMAIL:
        name.label = "email address";
        name.value = tls_asn1_slice(general->d.ia5);
        is_valid = tls_name_split_mailbox(name.value, &local, &name.domain);
        break;
    case GEN_URI:
        name.label = "URI";
        name.value = tls_asn1_slice(general->d.ia5);
        is_valid = tls_name_uri_domain(name.value, &name.domain) && name.domain.len > 0;
        break;
    default: return NULL;
    }
    if (!is_valid) {
        return explain(&name, "cannot be matched against constraints");
    }
    if (find_coverage(&name, constraints->permittedSubtrees, false) == NOT_COVERED) {
        return explain(&name, "is not permitted by any constraint");
    }
    if (find_coverage(&name, constraints->excludedSubtrees, true) == COVERED) {
        return explain(&name, "is excluded by a constraint");
    }
    return NULL;
}

/* A list that borrows the directoryName entries. NULL if there are none. */
static subtrees_t *select_directory_names(const subtrees_t *subtrees)
{
    subtrees_t *selected = NULL;
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); i++) {
        GENERAL_SUBTREE *subtree = sk_GENERAL_SUBTREE_value(subtrees, i);
        if (subtree->base->type == GEN_DIRNAME) {
            selected = selected ? selected : sk_GENERAL_SUBTREE_new_null();
            if (sk_GENERAL_SUBTREE_push(selected, subtree) <= 0) {
                abort(); /* out of memory, as in xmalloc */
            }
        }
    }
    return selected;
}

static char *check_subject(const NAME_CONSTRAINTS *constraints, X509 *certificate)
{
    NAME_CONSTRAINTS selected = {
        .permittedSubtrees = select_directory_names(constraints->permittedSubtrees),
        .excludedSubtrees = select_directory_names(constraints->excludedSubtrees)};
    bool is_allowed = (!selected.permittedSubtrees && !selected.excludedSubtrees) ||
                      NAME_CONSTRAINTS_check(certificate, &selected) == X509_V_OK;
    sk_GENERAL_SUBTREE_free(selected.permittedSubtrees);
    sk_GENERAL_SUBTREE_free(selected.excludedSubtrees);
    return is_allowed ? NULL : xstrdup("the subject violates a directoryName constraint");
}

/* OpenSSL's length of a missing list is -1. */
static size_t length(int count)
{
    return count > 0 ? (size_t)count : 0;
}

char *tls_constraints_check(const X509 *ca, X509 *certificate, size_t *budget)
{
    NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(ca, NID_name_constraints, NULL, NULL);
    if (!constraints) {
        return NULL;
    }
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    size_t cost = (length(sk_GENERAL_NAME_num(names)) + 1) *
                  (length(sk_GENERAL_SUBTREE_num(constraints->permittedSubtrees)) +
                   length(sk_GENERAL_SUBTREE_num(constraints->excludedSubtrees)));
    char *problem = cost > *budget ? xstrdup("there are too many names and constraints to compare")
                                   : check_subject(constraints, certificate);
    *budget -= cost > *budget ? *budget : cost;
    for (int i = 0; !problem && i < sk_GENERAL_NAME_num(names); i++) {
        problem = check_name(constraints, sk_GENERAL_NAME_value(names, i));
    }
    GENERAL_NAMES_free(names);
    NAME_CONSTRAINTS_free(constraints);
    return problem;
}
