/* peer_fields: describes the peer protocol as a table. For each kind of message it gives the field number of the
 * content in PeerFrame (messages/peer.proto), and the content's fields. Private to peer_codec.c. Pure.
 *
 * Only the peer actor sees frames; the others use the structs of peer_msg.h. peer_codec.h converts between the two and
 * validates what arrives, so that handlers need not. A process that is not yet a member uses join_messages.h. */
#pragma once

#include "messages/field_numbers.h"
#include "messages/peer/peer_msg.h"

/* The range of field numbers in PeerFrame's oneof `content`. */
enum {
    FRAME_CONTENT_FIRST = PB_PEER_FRAME_VOTE_REQUEST,
    FRAME_CONTENT_LAST = PB_PEER_FRAME_TIMEOUT_NOW
};

typedef enum {
    NUMBER, /* at most LIMIT_PEER_NUMBER */
    SIGNED,
    FLAG,
    CHECKSUM,
    LEASE_OP,
    ERROR_TEXT,
    BYTES,
    MEMBERS, /* an encoded configuration */
    IDS,     /* bytes that hold packed fixed64 */
    ENTRIES,
    ITEMS
} peer_field_type_t;

typedef struct {
    uint32_t number;
    peer_field_type_t type;
    size_t offset; /* in peer_msg_t */
} peer_field_t;

typedef struct {
    uint32_t number; /* in PeerFrame; 0 = the kind has no content */
    const peer_field_t *fields;
    size_t count;
} peer_content_t;

extern const peer_content_t peer_contents[PEER_KINDS_COUNT];
