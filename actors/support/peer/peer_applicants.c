/* Answers JOIN frames, which may come from any process, and passes their applications to the replicator. The reply does
 * not wait for the leader's verdict: the applicant gets that with the reply to its next request. */
#include <stdlib.h>

#include "actors/support/peer/peer_private.h"
#include "messages/peer/join_messages.h"

static void submit(peer_t *self, const bytes_t *application, outbox_t *out)
{
    if (!outbox_room(out, ACTOR_REPLICATOR)) {
        metrics_add(self->metrics, METRIC_PEER_DROPPED, 1);
        return;
    }
    msg_t *msg = msg_new(MSG_APPLICATION);
    msg->u.application.application = bytes_ref(application);
    outbox_put(out, ACTOR_REPLICATOR, &msg);
}

/* Adds this member's state to the reply, and sends it. Takes the route. */
static void send_reply(const peer_t *self, Quoral__JoinReply *reply, bytes_t **route_p,
                       outbox_t *out)
{
    slice_t configuration = bytes_slice(self->configuration);
    reply->state = QUORAL__JOIN_REPLY__STATE__MEMBER;
    reply->member_id = self->cfg.member_id;
    reply->cluster_id = self->cfg.cluster_id;
    reply->configuration = (ProtobufCBinaryData){.len = configuration.len,
                                                 .data = (uint8_t *)(uintptr_t)configuration.data};
    reply->index = self->configuration_index;
    reply->is_committed = self->configuration_is_committed;
    reply->published = join_ids_decode(bytes_slice(self->published), &reply->n_published);
    reply->level = self->level;
    reply->founders_hash = self->cfg.founders_hash;
    peer_msg_t *msg = peer_msg_new(PEER_JOIN_REPLY, 0);
    msg->u.join.encoded = join_message_encode(&reply->base);
    peer_answer(self, msg, route_p, out);
    peer_msg_free(&msg);
    free(reply->published);
}

/* If two members move at once, their PINGs go to each other's former addresses. Their applications still arrive,
 * because those go to the addresses in --join. */
static void follow_applicant(peer_t *self, const Quoral__JoinApplication *application,
                             uint64_t now_us, outbox_t *out)
{
    const Quoral__ConfigurationMember *member = application->member;
    peer_link_t *link = application->has_log ? links_find(&self->links, member->id) : NULL;
    if (link && !strays_is_reported(&self->conflicts, member->id, application->incarnation)) {
        bytes_t *urls = roster_join_urls(member->peer_urls, member->n_peer_urls);
        peer_follow_member(self, link, urls, now_us, out);
        bytes_unref(&urls);
    }
}

/* Only the process that holds a member's ID may change its entry. The link to a managed member follows it when it
 * moves, so that process can prove itself by answering. A cluster in conflict admits nobody. */
static bool may_apply(const peer_t *self, const Quoral__JoinApplication *application)
{
    const peer_link_t *link =
        application->has_log ? links_find(&self->links, application->member->id) : NULL;
    if (self->conflicts.own != CONFLICT_NONE) {
        return false;
    }
    return !link || !link->is_member ||
           (link->state == LINK_CONFIRMED ? link->incarnation == application->incarnation
                                          : !link->is_managed);
}

static Quoral__JoinRequest *decode_request(const peer_frame_t *frame)
{
    peer_msg_t *msg = NULL;
    if (peer_frame_decode(frame, &msg)) {
        return NULL;
    }
    Quoral__JoinRequest *request = join_request_decode(bytes_slice(msg->u.join.encoded));
    peer_msg_free(&msg);
    return request;
}

bool peer_on_join(peer_t *self, const peer_frame_t *frame, bytes_t **route_p, uint64_t now_us,
                  outbox_t *out)
{
    Quoral__JoinRequest *request = *route_p ? decode_request(frame) : NULL;
    if (!request) {
        return false;
    }
    Quoral__JoinReply reply = QUORAL__JOIN_REPLY__INIT;
    reply.round = request->round;
    char *reason = NULL;
    /* An application to another cluster gets no verdict. Its sender sees the mismatch in the reply. */
    if (request->application && request->application->cluster_id == self->cfg.cluster_id) {
        bytes_t *application = join_message_encode(&request->application->base);
        reply.verdict = (Quoral__JoinReply__Verdict)join_verdicts_take(
            &self->verdicts, bytes_slice(application), now_us, &reason);
        reply.reason = reason ? reason : reply.reason;
        if (may_apply(self, request->application)) {
            submit(self, application, out);
        }
        bytes_unref(&application);
        follow_applicant(self, request->application, now_us, out);
    }
    send_reply(self, &reply, route_p, out);
    free(reason);
    quoral__join_request__free_unpacked(request, NULL);
    return true;
}
