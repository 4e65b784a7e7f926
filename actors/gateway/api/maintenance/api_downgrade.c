/* Downgrade: in etcd, this prepares a cluster for members of the previous version. Quoral has no such mode: it
 * implements one version of the API, and rollbacks work differently (docs/guides/upgrading.md). Invalid requests and
 * cancellations get etcd's responses. A request that etcd would accept is rejected. */
#include "actors/gateway/api/maintenance/api_maintenance.h"
#include "messages/field_numbers.h"
#include "messages/version.h"

enum { ACTION_VALIDATE, ACTION_ENABLE, ACTION_CANCEL };
enum { PARTS = 3 };

static bool is_alphanumeric(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

/* Returns true for a valid semver suffix: "-" and dot-separated identifiers, then "+" and more identifiers. Either part
 * may be missing or empty. */
static bool is_suffix(slice_t text)
{
    bool in_build = false;
    size_t word = 0;
    for (size_t i = 0; i <= text.len; i++) {
        bool ends = i == text.len || (text.data[i] == '+' && !in_build);
        if (ends || text.data[i] == '.') {
            bool is_empty = word == 0 && ends && (i == 0 || text.data[i - 1] != '.');
            if (word == 0 && !is_empty) {
                return false;
            }
            in_build = in_build || ends;
            word = 0;
        } else if (is_alphanumeric(text.data[i]) || text.data[i] == '-') {
            word += i > 0; /* a leading '-' is the separator */
        } else {
            return false;
        }
    }
    return true;
}

/* Parses "3.6" or "3.6.1". The latter may have a suffix such as "-rc.0" or "+build". Returns false if the text is not a
 * version. */
static bool read_version(slice_t text, uint64_t parts[PARTS])
{
    size_t count = 0;
    size_t digits = 0;
    memset(parts, 0, PARTS * sizeof *parts);
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c >= '0' && c <= '9' && digits < 18) {
            parts[count] = parts[count] * 10 + (uint64_t)(c - '0');
            digits++;
        } else if (c == '.' && digits > 0 && count + 1 < PARTS) {
            count++;
            digits = 0;
        } else if ((c == '-' || c == '+') && count + 1 == PARTS && digits > 0) {
            return is_suffix(slice(text.data + i, text.len - i));
        } else {
            return false;
        }
    }
    return count > 0 && digits > 0;
}

static void begin_downgrade(api_t *self, call_t *call, slice_t version)
{
    uint64_t target[PARTS];
    uint64_t cluster[PARTS];
    (void)read_version(slice_str(API_CLUSTER_VERSION), cluster);
    if (!read_version(version, target)) {
        api_fail(self, call, API_DOWNGRADE_FORMAT);
    } else if (target[0] != cluster[0] || target[1] + 1 != cluster[1]) {
        api_fail(self, call, API_DOWNGRADE_TARGET);
    } else {
        api_fail(self, call, API_DOWNGRADE_MISSING);
    }
}

/* There is never a downgrade to cancel, and etcd reports success in that case. */
static void answer_cancel(api_t *self, call_t *call)
{
    buf_t out = {0};
    header_append(&self->header, &out, self->revision, self->role.term);
    buf_field_bytes(&out, PB_DOWNGRADE_RESPONSE_VERSION, slice_str(API_CLUSTER_MINOR));
    api_answer_buf(self, call, &out);
}

void api_on_downgrade(api_t *self, call_t *call, request_t *request)
{
    switch (request->downgrade.action) {
    case ACTION_VALIDATE:
    case ACTION_ENABLE: begin_downgrade(self, call, request->downgrade.version); break;
    case ACTION_CANCEL: answer_cancel(self, call); break;
    default: api_fail(self, call, API_UNKNOWN_METHOD); break;
    }
}
