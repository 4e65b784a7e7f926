/* Reads the output of `etcdctl get -w json`, the files of `consul kv export` and `consul kv import`, and the
 * response to Consul's /v1/kv/?recurse. */
#include "base/text/utf8.h"
#include "cli/commands/transfer/key_reader.h"

/* A word such as "test" is valid base64 too, but it rarely decodes to text. */
static bool is_encoded_text(slice_t encoded, slice_t decoded)
{
    for (size_t i = 0; i < decoded.len; i++) {
        uint8_t byte = decoded.data[i];
        if (byte < ' ' && byte != '\t' && byte != '\n' && byte != '\r') {
            return false;
        }
    }
    return encoded.len % 4 == 0 && utf8_is_valid(decoded);
}

/* Consul's HTTP API capitalizes the names that its export has in lowercase. */
static bool is_field(const key_reader_t *self, const char *name, const char *api_name)
{
    return key_reader_is_named(self, name) ||
           (!self->is_etcdctl && key_reader_is_named(self, api_name));
}

/* Reads one object with a key and a value. Returns false if the value may have been left out. */
static bool read_record(key_reader_t *self)
{
    buf_t key = {0};
    buf_t value = {0};
    size_t keys = 0;
    size_t values = 0;
    size_t others = 0;
    bool is_text = true;
    bool is_leased = false;
    bool is_generated = false; /* in a handwritten list, the values would not be base64 */
    key_reader_require_form(self, self->event.type == YAML_MAPPING_START_EVENT);
    while (key_reader_next_pair(self)) {
        key_reader_require_form(self, self->event.type == YAML_SCALAR_EVENT);
        /* Other programs write Key and Value too, such as for AWS's tags, so those need Flags beside them. */
        others += !key_reader_is_named(self, "key") && !key_reader_is_named(self, "value");
        if (is_field(self, "key", "Key")) {
            keys++;
            key_reader_decode(self, self->is_etcdctl, &key);
        } else if (is_field(self, "value", "Value") &&
                   !(self->event.is_plain && key_reader_is_scalar(self, "null"))) {
            values++;
            key_reader_decode(self, true, &value);
            is_text =
                !self->error && is_encoded_text(slice_str(self->event.text), buf_slice(&value));
        }
        const bool is_flags = is_field(self, "flags", "Flags");
        is_generated |= self->is_etcdctl ? key_reader_is_named(self, "mod_revision") : is_flags;
        is_leased |= key_reader_is_named(self, "lease") && !key_reader_is_scalar(self, "0");
        self->file->has_flags |= is_flags && !key_reader_is_scalar(self, "0");
    }
    bool lacks_only_flags = self->is_json && !self->is_etcdctl && others == 0;
    key_reader_require_form(self, (is_generated || lacks_only_flags) && keys == 1 && values <= 1);
    key_reader_require(self, is_generated || is_text,
                       "Consul's values are base64, but this one does not decode to text: encode "
                       "it, or add \"flags\": 0 if it is binary");
    self->is_dump |= !self->error && (is_generated || value.len);
    key_reader_add(self, &key, &value, is_leased);
    buf_deinit(&key);
    buf_deinit(&value);
    return values > 0 || (is_generated && !self->is_etcdctl);
}

void key_reader_records(key_reader_t *self)
{
    bool has_values = false;
    while (key_reader_next_until(self, YAML_SEQUENCE_END_EVENT)) {
        has_values |= read_record(self);
    }
    key_reader_require(
        self, has_values || self->file->count == self->file->leased_count,
        "no key has a value, as in the output of --keys-only: use `quoralctl export` instead");
}

bool key_reader_is_etcdctl_part(const key_reader_t *self)
{
    return (key_reader_is_named(self, "header") && self->event.type == YAML_MAPPING_START_EVENT) ||
           (key_reader_is_named(self, "kvs") && self->event.type == YAML_SEQUENCE_START_EVENT);
}

void key_reader_etcdctl(key_reader_t *self)
{
    while (key_reader_next_pair(self)) {
        if (!key_reader_is_etcdctl_part(self)) {
            key_reader_require_form(self, self->event.type == YAML_SCALAR_EVENT &&
                                              (key_reader_is_named(self, "count") ||
                                               key_reader_is_named(self, "more")));
            key_reader_require(self, !key_reader_is_scalar(self, "true"),
                               "keys are missing: get them without --limit");
        } else if (key_reader_is_named(self, "kvs")) {
            key_reader_records(self);
        } else {
            bool has_revision = false;
            while (key_reader_next_pair(self)) {
                key_reader_require_flat(self, self->event.type == YAML_SCALAR_EVENT);
                has_revision |= key_reader_is_named(self, "revision");
                self->is_dump |= key_reader_is_named(self, "raft_term");
            }
            key_reader_require_flat(self, has_revision);
        }
    }
}
