/* actor_id: the ids of the actors, which address their messages. Pure.
 *
 * kinds.h lists the messages, and msg.h has their structs. They never leave the process, so they are passed by pointer
 * and may change in any release. They are defined here so that no actor has to include another. */
#pragma once

#include "messages/limits.h"

/* Actors and the pseudo ports of shells. */
typedef enum {
    ACTOR_NONE = 0,
    ACTOR_ELECTION,
    ACTOR_REPLICATOR,
    ACTOR_WAL_WRITER,
    ACTOR_APPLIER,
    ACTOR_KEEPER,
    ACTOR_LEASE,
    ACTOR_WATCH,
    ACTOR_PEER,
    ACTOR_MAINTENANCE,
    ACTOR_BACKUP,
    ACTOR_AUTH,
    ACTOR_GRPC_GATEWAY, /* from here on: the gateways */
    ACTOR_ZMQ_GATEWAY,
    ACTOR_COUNT, /* of the actors that every member has; its extra gRPC gateways have the next ids */
    ACTORS_MAX = ACTOR_COUNT + LIMIT_GATEWAYS - 1,
    PORT_DISK = ACTORS_MAX, /* the WAL writer's files, handled by its shell */
    PORT_NETWORK,           /* the peer actor's sockets, handled by its shell */
    PORT_END
} actor_id_t;
const char *actor_name(actor_id_t id);

/* Gateways are numbered: the first gRPC gateway, the ZeroMQ gateway, and then the extra gRPC gateways. Every member has
 * the first GATEWAY_COUNT. A core learns the actual number from outbox_gateway_count(). */
enum {
    GATEWAY_COUNT = ACTOR_COUNT - ACTOR_GRPC_GATEWAY,
    GATEWAYS_MAX = ACTORS_MAX - ACTOR_GRPC_GATEWAY
};
static inline actor_id_t gateway_at(unsigned number)
{
    return (actor_id_t)(ACTOR_GRPC_GATEWAY + number);
}
static inline unsigned gateway_number(actor_id_t gateway)
{
    return (unsigned)gateway - ACTOR_GRPC_GATEWAY;
}
/* Returns the id of a gRPC gateway. `index` counts only those, from 0. */
static inline actor_id_t grpc_gateway_at(unsigned index)
{
    return index ? (actor_id_t)(ACTOR_COUNT + index - 1) : ACTOR_GRPC_GATEWAY;
}
/* Returns ACTOR_GRPC_GATEWAY for all gRPC gateways, and any other id unchanged. */
static inline actor_id_t actor_kind(actor_id_t id)
{
    return id >= ACTOR_COUNT && id < ACTORS_MAX ? ACTOR_GRPC_GATEWAY : id;
}
