#include "actors/gateway/discovery/dns_filter.h"

#define PREFER "prefer-"
#define ZONE   "zone"

/* Bytes outside ASCII stay as they are, so that they match only themselves. */
static char spell(uint8_t byte)
{
    if (byte >= 'A' && byte <= 'Z') {
        return (char)(byte - 'A' + 'a');
    }
    bool is_kept = (byte >= 'a' && byte <= 'z') || (byte >= '0' && byte <= '9') || byte >= 0x80;
    return (char)(is_kept ? byte : '-');
}

bool dns_filter_add(dns_filter_t *self, slice_t label)
{
    char text[DNS_LABEL_BYTES_MAX + 1] = "";
    if (label.len > DNS_LABEL_BYTES_MAX) {
        return false;
    }
    for (size_t i = 0; i < label.len; i++) {
        text[i] = spell(label.data[i]);
    }
    if (slice_starts_with(slice_str(text), slice_str(PREFER ZONE "-"))) {
        bool is_first = !*self->preferred;
        memcpy(self->preferred, text + strlen(PREFER), sizeof text - strlen(PREFER));
        return is_first;
    }
    if (!strchr(text, '-') || self->required_n == LIMIT_DNS_CONDITIONS) {
        return false;
    }
    memcpy(self->required[self->required_n++], text, sizeof text);
    return true;
}

/* Returns the rest of the condition if it starts with the spelling of `text`, or else NULL. */
static const char *skip_spelling(const char *condition, const char *text)
{
    while (*text && *condition == spell((uint8_t)*text)) {
        condition++;
        text++;
    }
    return *text ? NULL : condition;
}

static bool is_entry(const char *condition, const instance_metadata_t *entry)
{
    const char *rest = skip_spelling(condition, entry->name);
    rest = rest && *rest == '-' ? skip_spelling(rest + 1, entry->value) : NULL;
    return rest && !*rest;
}

bool dns_filter_matches(const dns_filter_t *self, const instance_t *instance)
{
    for (size_t i = 0; i < self->required_n; i++) {
        size_t at = 0;
        while (at < instance->metadata_n && !is_entry(self->required[i], &instance->metadata[at])) {
            at++;
        }
        if (at == instance->metadata_n) {
            return false;
        }
    }
    return true;
}

bool dns_filter_prefers(const dns_filter_t *self, const instance_t *instance)
{
    for (size_t i = 0; *self->preferred && i < instance->metadata_n; i++) {
        if (strcmp(instance->metadata[i].name, ZONE) == 0) {
            return is_entry(self->preferred, &instance->metadata[i]);
        }
    }
    return false;
}
