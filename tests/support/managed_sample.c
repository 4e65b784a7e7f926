#include "tests/support/managed_sample.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buf.h"
#include "messages/limits.h"

typedef struct {
    Quoral__ConfigurationMember member;
    char name[8], url[24];
    char *urls[1];
} sample_member_t;

static bool has_flag(const char *word, char flag)
{
    return memchr(word, flag, strcspn(word, " ")) != NULL;
}

static void parse_member(sample_member_t *self, const char *word)
{
    Quoral__ConfigurationMember *member = &self->member;
    quoral__configuration_member__init(member);
    member->id = strtoull(word, NULL, 10);
    member->is_founder = has_flag(word, 'f');
    member->learner = has_flag(word, 'r');
    member->never_votes = has_flag(word, 'n');
    member->is_managed = !has_flag(word, 'u');
    (void)snprintf(self->name, sizeof self->name, "m%d", (int)(member->id % 10));
    (void)snprintf(self->url, sizeof self->url, "http://%s:1", self->name);
    self->urls[0] = self->url;
    member->name = member->is_managed ? self->name : member->name;
    member->peer_urls = self->urls;
    member->n_peer_urls = 1;
}

bytes_t *managed_sample_configuration(const char *notation)
{
    sample_member_t samples[LIMIT_MEMBERS];
    Quoral__ConfigurationMember *members[LIMIT_MEMBERS];
    uint64_t removed_ids[LIMIT_MEMBERS];
    uint64_t expired_ids[LIMIT_MEMBERS];
    char *removed_names[LIMIT_MEMBERS];
    Quoral__Configuration all = QUORAL__CONFIGURATION__INIT;
    all.members = members;
    all.removed_ids = removed_ids;
    all.expired_ids = expired_ids;
    all.removed_names = removed_names;
    size_t used = 0;
    for (const char *word = notation; *word; word += strspn(word, " ")) {
        if (*word == '/') {
            all.voters = (uint32_t)strtoul(word + 1, NULL, 10);
        } else if (*word == '-') {
            removed_ids[all.n_removed_ids++] = strtoull(word + 1, NULL, 10);
        } else if (*word == '~') {
            expired_ids[all.n_expired_ids++] = strtoull(word + 1, NULL, 10);
        } else if (*word == '!') {
            parse_member(&samples[used], word + 1);
            removed_names[all.n_removed_names++] = samples[used++].name;
        } else {
            assert(used < LIMIT_MEMBERS);
            parse_member(&samples[used], word);
            members[all.n_members++] = &samples[used++].member;
        }
        word += strcspn(word, " ");
    }
    return join_message_encode(&all.base);
}

Quoral__JoinApplication *managed_sample_application(const char *member, uint64_t replaces)
{
    sample_member_t sample;
    parse_member(&sample, member);
    Quoral__JoinApplication application = QUORAL__JOIN_APPLICATION__INIT;
    application.cluster_id = MANAGED_SAMPLE_CLUSTER_ID;
    application.member = &sample.member;
    application.replaces = replaces;
    application.founders = 3;
    application.has_log = has_flag(member, 'l');
    bytes_t *encoded = join_message_encode(&application.base);
    Quoral__JoinApplication *decoded = join_application_decode(bytes_slice(encoded));
    bytes_unref(&encoded);
    assert(decoded);
    return decoded;
}

char *managed_sample_describe(slice_t configuration)
{
    Quoral__Configuration *all = join_configuration_decode(configuration);
    assert(all);
    buf_t text = {0};
    for (size_t i = 0; i < all->n_members; i++) {
        const Quoral__ConfigurationMember *member = all->members[i];
        buf_printf(&text, "%s%" PRIu64 "%s%s%s%s", i ? " " : "", member->id,
                   member->is_founder ? "f" : "", member->learner ? "r" : "",
                   member->never_votes ? "n" : "", member->is_managed ? "" : "u");
    }
    if (all->voters) {
        buf_printf(&text, " /%" PRIu32, all->voters);
    }
    for (size_t i = 0; i < all->n_removed_ids; i++) {
        buf_printf(&text, " -%" PRIu64, all->removed_ids[i]);
    }
    for (size_t i = 0; i < all->n_removed_names; i++) {
        buf_printf(&text, " !%s", all->removed_names[i] + 1);
    }
    quoral__configuration__free_unpacked(all, NULL);
    return buf_take_text(&text);
}
