#include "client/native/services/client_shards_view.h"

#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/services/instance.h"

#define INSTANCES "instances/"

void client_shards_prefix(buf_t *out, const char *service)
{
    buf_text(out, "/shards/");
    buf_text(out, service);
    buf_text(out, "/");
}

int64_t client_shards_number(slice_t text)
{
    int64_t number = 0;
    bool is_padded = text.len > 1 && text.data[0] == '0';
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9' || number > CLIENT_SHARDS_MAX) {
            return -1;
        }
        number = number * 10 + (text.data[i] - '0');
    }
    return text.len == 0 || is_padded || number > CLIENT_SHARDS_MAX ? -1 : number;
}

void client_shards_view_init(client_shards_view_t *self, const char *service, uint32_t shards)
{
    *self =
        (client_shards_view_t){.shards = shards, .owners = xcalloc(shards, sizeof *self->owners)};
    client_shards_prefix(&self->prefix, service);
}

void client_shards_view_deinit(client_shards_view_t *self)
{
    for (size_t i = 0; i < self->members_n; i++) {
        free(self->members[i].name);
    }
    free(self->members);
    free(self->owners);
    buf_deinit(&self->prefix);
    *self = (client_shards_view_t){0};
}

/* Returns the index of the member `name`, or the index at which to insert it. */
static size_t lower_bound(const client_shards_view_t *self, const char *name)
{
    size_t low = 0;
    size_t high = self->members_n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (strcmp(self->members[middle].name, name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

client_shards_member_t *client_shards_view_member(const client_shards_view_t *self,
                                                  const char *name)
{
    size_t place = lower_bound(self, name);
    bool is_there = place < self->members_n && strcmp(self->members[place].name, name) == 0;
    return is_there ? &self->members[place] : NULL;
}

static uint32_t weight_of(slice_t value)
{
    uint32_t weight = 0;
    for (size_t i = 0; i < value.len && weight <= INSTANCE_WEIGHT_MAX; i++) {
        if (value.data[i] < '0' || value.data[i] > '9') {
            return 0;
        }
        weight = weight * 10 + (uint32_t)(value.data[i] - '0');
    }
    return weight <= INSTANCE_WEIGHT_MAX ? weight : 0;
}

static void remove_member(client_shards_view_t *self, const char *name)
{
    client_shards_member_t *member = client_shards_view_member(self, name);
    if (member) {
        free(member->name);
        size_t behind = self->members_n - (size_t)(member - self->members) - 1;
        memmove(member, member + 1, behind * sizeof *member);
        self->members_n--;
    }
}

static void put_member(client_shards_view_t *self, const char *name,
                       const client_shards_change_t *change, uint64_t now_us)
{
    client_shards_member_t *member = client_shards_view_member(self, name);
    if (!member) {
        size_t place = lower_bound(self, name);
        self->members = xgrow(self->members, &self->members_capacity, self->members_n + 1,
                              sizeof *self->members);
        member = &self->members[place];
        memmove(member + 1, member, (self->members_n - place) * sizeof *member);
        self->members_n++;
        *member = (client_shards_member_t){.name = xstrdup(name), .since_us = now_us};
    }
    uint32_t weight = weight_of(change->value);
    if (member->lease != change->lease) { /* a different process has the name now */
        member->lease = change->lease;
        member->stable = 0;
        member->ignored_until_us = 0;
        member->since_us = now_us;
    }
    member->since_us = weight == member->weight ? member->since_us : now_us;
    member->weight = weight;
    member->revision = change->mod_revision;
}

static void change_member(client_shards_view_t *self, slice_t name,
                          const client_shards_change_t *change, uint64_t now_us)
{
    char *text = xstrndup((const char *)name.data, name.len);
    if (change->deleted) {
        remove_member(self, text);
    } else if (instance_is_name(text) && strlen(text) == name.len) {
        put_member(self, text, change, now_us);
    }
    free(text);
}

void client_shards_view_change(client_shards_view_t *self, const client_shards_change_t *change,
                               uint64_t now_us)
{
    if (!slice_starts_with(change->key, buf_slice(&self->prefix))) {
        return;
    }
    self->changed_us = now_us;
    slice_t rest = slice(change->key.data + self->prefix.len, change->key.len - self->prefix.len);
    int64_t shard = client_shards_number(rest);
    if (slice_equal(rest, slice_str("count"))) {
        int64_t number = change->deleted ? 0 : client_shards_number(change->value);
        self->number = number > 0 ? (uint32_t)number : 0;
        self->number_revision = change->deleted ? 0 : change->mod_revision;
    } else if (slice_starts_with(rest, slice_str(INSTANCES))) {
        size_t len = strlen(INSTANCES);
        change_member(self, slice(rest.data + len, rest.len - len), change, now_us);
    } else if (shard >= 0 && shard < self->shards) {
        self->owners[shard] = change->deleted
                                  ? (client_shards_owner_t){0}
                                  : (client_shards_owner_t){change->lease, change->create_revision};
    }
}
