#include "messages/peer/join_messages.h"

#include "base/encoding/scan.h"
#include "base/little_endian.h"
#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "messages/limits.h"
#include "messages/peer/conflict.h"
#include "messages/raft_log/configuration.h"

enum {
    /* A name, peer URLs and a few numbers, with room for the fields of later versions. */
    REQUEST_BYTES_MAX = 2 * LIMIT_PEER_URLS_BYTES,
    /* A configuration, or the URLs of all founders. */
    REPLY_BYTES_MAX = 2 * LIMIT_WAL_CONFIGURATION_BYTES,
    CLAIM_BYTES_MAX = 3 * LIMIT_PEER_URLS_BYTES, /* two lists of URLs, a name and the voters */
    DEPTH_MAX = 3                                /* request, application, member */
};

static void *unpack(const ProtobufCMessageDescriptor *descriptor, slice_t encoded, size_t bytes_max)
{
    const scan_limits_t limits = {.depth = DEPTH_MAX, .fields = LIMIT_MESSAGE_FIELDS};
    if (encoded.len > bytes_max || scan_message(encoded, descriptor, &limits)) {
        return NULL;
    }
    return protobuf_c_message_unpack(descriptor, NULL, encoded.len, encoded.data);
}

static bool is_text(const char *text, size_t bytes_max)
{
    return strlen(text) <= bytes_max && utf8_is_valid(slice_str(text));
}

static bool are_urls(char *const *urls, size_t count, size_t count_max)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        if (urls[i][0] == '\0' || !utf8_is_valid(slice_str(urls[i]))) {
            return false;
        }
        bytes += strlen(urls[i]) + 1;
    }
    return count <= count_max && bytes <= LIMIT_PEER_URLS_BYTES;
}

static bool is_application(const Quoral__JoinApplication *application)
{
    const Quoral__ConfigurationMember *member = application->member;
    return application->cluster_id != 0 && application->founders <= LIMIT_MEMBERS && member &&
           member->id != 0 && member->id != application->replaces && member->name[0] != '\0' &&
           is_text(member->name, LIMIT_NAME_BYTES) && member->n_peer_urls > 0 &&
           are_urls(member->peer_urls, member->n_peer_urls, LIMIT_URLS);
}

static bool is_reply(const Quoral__JoinReply *reply)
{
    if ((unsigned)reply->state > QUORAL__JOIN_REPLY__STATE__MEMBER ||
        (unsigned)reply->verdict > QUORAL__JOIN_REPLY__VERDICT__REFUSED) {
        return false;
    }
    if (reply->state == QUORAL__JOIN_REPLY__STATE__MEMBER &&
        !configuration_is_valid(slice(reply->configuration.data, reply->configuration.len))) {
        return false;
    }
    return reply->member_id != 0 && reply->index <= LIMIT_PEER_NUMBER &&
           reply->n_published <= LIMIT_MEMBERS && is_text(reply->name, LIMIT_NAME_BYTES) &&
           is_text(reply->reason, JOIN_REASON_BYTES_MAX) &&
           are_urls(reply->peer_urls, reply->n_peer_urls, LIMIT_URLS) &&
           are_urls(reply->founders, reply->n_founders, LIMIT_MEMBERS);
}

Quoral__JoinApplication *join_application_decode(slice_t encoded)
{
    Quoral__JoinApplication *application =
        unpack(&quoral__join_application__descriptor, encoded, REQUEST_BYTES_MAX);
    if (application && !is_application(application)) {
        quoral__join_application__free_unpacked(application, NULL);
        return NULL;
    }
    return application;
}

Quoral__JoinRequest *join_request_decode(slice_t encoded)
{
    Quoral__JoinRequest *request =
        unpack(&quoral__join_request__descriptor, encoded, REQUEST_BYTES_MAX);
    if (request && request->application && !is_application(request->application)) {
        quoral__join_request__free_unpacked(request, NULL);
        return NULL;
    }
    return request;
}

Quoral__JoinReply *join_reply_decode(slice_t encoded)
{
    Quoral__JoinReply *reply = unpack(&quoral__join_reply__descriptor, encoded, REPLY_BYTES_MAX);
    if (reply && !is_reply(reply)) {
        quoral__join_reply__free_unpacked(reply, NULL);
        return NULL;
    }
    return reply;
}

Quoral__Configuration *join_configuration_decode(slice_t encoded)
{
    return configuration_is_valid(encoded)
               ? quoral__configuration__unpack(NULL, encoded.len, encoded.data)
               : NULL;
}

Quoral__PeerClaim *join_claim_decode(slice_t encoded)
{
    Quoral__PeerClaim *claim = unpack(&quoral__peer_claim__descriptor, encoded, CLAIM_BYTES_MAX);
    if (claim && (claim->urls.len == 0 || claim->urls.len > LIMIT_PEER_URLS_BYTES ||
                  claim->n_voters > LIMIT_MEMBERS || claim->conflict >= CONFLICT_COUNT)) {
        quoral__peer_claim__free_unpacked(claim, NULL);
        return NULL;
    }
    return claim;
}

uint64_t *join_ids_decode(slice_t ids, size_t *count)
{
    *count = ids.len / sizeof(uint64_t);
    uint64_t *decoded = xcalloc(*count + 1, sizeof *decoded);
    for (size_t i = 0; i < *count; i++) {
        decoded[i] = read_le(ids.data + 8 * i, 8);
    }
    return decoded;
}

bytes_t *join_message_encode(const ProtobufCMessage *message)
{
    uint8_t *data = NULL;
    bytes_t *encoded = bytes_alloc(protobuf_c_message_get_packed_size(message), &data);
    protobuf_c_message_pack(message, data);
    return encoded;
}
