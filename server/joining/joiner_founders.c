/* Decides which processes take part in a round of founding: those that --join lists, or with --bootstrap-expect, all
 * that its DNS name leads to (docs/internals/consensus.md#founding). */
#include <stdlib.h>

#include "server/joining/joiner_private.h"

/* A host may have an address in each family, and listen on only one. The family with more addresses counts the hosts,
 * so all of those must answer. */
bool joiner_founders_answer(const joiner_t *self)
{
    size_t listed[2] = {0};
    size_t answering[2] = {0};
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        size_t family = self->cfg.expected && strchr(contact->url, '[');
        listed[family] += contact->is_founder;
        answering[family] += contact->is_founder && contact->reply;
    }
    size_t hosts = listed[0] > listed[1] ? listed[0] : listed[1];
    return answering[0] == hosts || answering[1] == hosts;
}

static bool is_in_round(const joiner_t *self, uint64_t member_id)
{
    for (size_t i = 0; i < self->round_size; i++) {
        if (self->round[i]->reply->member_id == member_id) {
            return true;
        }
    }
    return false;
}

/* Founders must agree on the order, whichever addresses they use for each other. */
static int compare_names(const void *a, const void *b)
{
    const joiner_contact_t *const *first = a;
    const joiner_contact_t *const *second = b;
    return strcmp((*first)->reply->name, (*second)->reply->name);
}

/* An empty process with --replica joins later. One that knows of an earlier cluster takes part, to prevent founding. */
static bool is_bystander(const Quoral__JoinReply *reply)
{
    return reply->never_votes && reply->state == QUORAL__JOIN_REPLY__STATE__EMPTY;
}

bool joiner_founders_gather(joiner_t *self)
{
    self->round_size = 0;
    for (size_t i = 0; i < self->contact_count; i++) {
        const joiner_contact_t *contact = &self->contacts[i];
        const Quoral__JoinReply *reply = contact->reply;
        if (!contact->is_founder || !reply) {
            continue;
        }
        if (reply->round < self->round_first_poll) {
            return false;
        }
        if (!self->cfg.expected || (!is_in_round(self, reply->member_id) && !is_bystander(reply))) {
            self->round[self->round_size++] = contact;
        }
    }
    if (self->cfg.expected) {
        qsort(self->round, self->round_size, sizeof(const joiner_contact_t *), compare_names);
    }
    return true;
}

size_t joiner_founders_needed(const joiner_t *self)
{
    return self->cfg.expected ? self->cfg.expected : self->founders.count;
}
