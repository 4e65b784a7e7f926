/* join_messages: encodes and decodes the messages of join.proto, and PeerClaim. Pure.
 *
 * The decoders take bytes from the network. They bound the size before they unpack anything, and return NULL unless the
 * message is valid: IDs are not 0, enums are known, texts are UTF-8, and lists and texts are within the limits of
 * limits.h. They do not check the syntax of URLs. The caller frees the result with protobuf-c's free_unpacked. */
#pragma once

#include <join.pb-c.h>
#include <peer.pb-c.h>

#include "base/bytes.h"

enum { JOIN_REASON_BYTES_MAX = 4096 }; /* a sentence or two, with a member's name in them */

/* An application has a cluster ID, and a member with an ID, a name and at least one peer URL. */
Quoral__JoinApplication *join_application_decode(slice_t encoded);
Quoral__JoinRequest *join_request_decode(slice_t encoded);
/* A reply has a member ID. With the state MEMBER, it has a valid configuration. */
Quoral__JoinReply *join_reply_decode(slice_t encoded);
/* A configuration has at least one voter, and at most LIMIT_MEMBERS members with distinct IDs. */
Quoral__Configuration *join_configuration_decode(slice_t encoded);
/* A claim has URLs and a known conflict. Its name and URLs may hold any bytes. */
Quoral__PeerClaim *join_claim_decode(slice_t encoded);

/* Converts the packed IDs of msg_published_t or peer_cluster_t for JoinReply.published. The caller frees the result. */
uint64_t *join_ids_decode(slice_t ids, size_t *count);

/* Packs any protobuf-c message, such as `&request.base`. The caller owns the result. */
bytes_t *join_message_encode(const ProtobufCMessage *message);
