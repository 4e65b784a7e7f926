/* sim --programs: the TCP connections between programs and members. Private header of tests/sim.
 *
 *   sim_sockets.c   the wire and the program's end, in place of client_sockets_shell.c
 *   sim_ports.c     the member's end, in place of zmq_gateway_shell.c
 *   sim_etcd_port.c the member's end for etcd's clients
 *   sim_gateways.c  connects those two with the member
 *
 * A connection carries its bytes in order. It can stall, be reset, or fall silent with its machine. It is never
 * encrypted: where the product would run CURVE, the member is told the name of the client's key. */
#pragma once

#include "client/native/connection/client_dealer.h"
#include "net/zmtp/zmtp_server.h"
#include "server/wiring/cores.h"
#include "tests/sim/sim.h"

enum { REQUEST_PORT = 2381, PUBLISH_PORT = 2382 };

typedef struct connection connection_t;

/* What a program hears from a connection, until it closes it. */
typedef struct {
    void (*accepted)(connection_t *connection); /* may be NULL */
    void (*message)(connection_t *connection, const slice_t *frames, size_t count);
    void (*broken)(connection_t *connection);
} connection_ops_t;

/* The event's `a` is a connection's ID times PACKET_KINDS, plus its kind. */
typedef enum { PACKET_SYN, PACKET_DATA, PACKET_FIN, PACKET_WAKE, PACKET_KINDS } packet_kind_t;

typedef enum { SPEAKS_ZMTP, SPEAKS_GRPC, SPEAKS_HTTP } sim_protocol_t;

struct connection {
    sim_t *sim;
    size_t id;           /* rises in the order of dialing */
    uint32_t slot, life; /* of the member's process */
    sim_protocol_t protocol;
    int32_t stream;     /* of HTTP: the number of its only request */
    bool is_subscriber; /* a SUB socket; otherwise a DEALER */
    const char *key;    /* its credential_name, or NULL */

    /* The program's end: */
    const connection_ops_t *ops; /* NULL once the program has closed it */
    void *owner;
    client_dealer_t dealer;
    buf_t received; /* of a subscriber or an HTTP client: an incomplete message */
    bool is_greeted;

    /* The wire: */
    uint64_t up_us, down_us;   /* the latest arrival at the member, and at the program */
    uint64_t blocked_until_us; /* the member's socket takes no output */
    uint64_t fin_us;           /* when the member's kernel knows that the program has closed it, or 0 */

    /* The member's end: */
    zmtp_client_t *client;
    struct conn *conn; /* in its place, for gRPC and HTTP */
    buf_t unread;
    bool has_fin, is_dropped;
};

/* ---- sim_sockets.c ---- */

sockets_t *sockets_new(sim_t *sim);
void sockets_destroy(sockets_t **self_p);
connection_t *sockets_find(const sockets_t *self, const occurrence_t *event);
/* An EVENT_PACKET has reached its program. */
void sockets_arrive(sockets_t *self, const occurrence_t *event);
/* The machine answers no packet until it runs a member again, or until sockets_heal. */
void sockets_silence(sockets_t *self, uint32_t slot);
void sockets_heal(sockets_t *self);

/* Returns the slot that a URL such as tcp://m1:2381 leads to. */
uint32_t sockets_slot_of(slice_t url);
/* Connections live as long as `self`. The URL's port decides whether this one is a subscriber. */
connection_t *sockets_dial(sockets_t *self, const char *url, const char *key, const connection_ops_t *ops, void *owner);
void connection_send(connection_t *self, const slice_t *frames, size_t count);
void connection_subscribe(connection_t *self, slice_t topic, bool subscribes);
/* For gRPC and HTTP, whose clients get each packet as a message of one frame. Sending takes the bytes. */
connection_t *sockets_dial_slot(sockets_t *self, uint32_t slot, sim_protocol_t protocol, const connection_ops_t *ops,
                                void *owner);
void connection_send_bytes(connection_t *self, buf_t *bytes);
/* May be repeated. The program still gets what the member sends. */
void connection_half_close(connection_t *self);
/* Nulls the pointer; accepts NULL. */
void connection_close(connection_t **self_p);
bool connection_has_hung_up(const connection_t *self);
/* A stall delays one direction. A reset reaches the member only after what the program has already sent. */
void connection_stall(connection_t *self, bool is_upward, uint64_t micros);
void connection_reset(connection_t *self);

/* Sends a packet, with any bytes that it takes, or makes the member look at the connection at a later time. */
void connection_to_program(connection_t *self, packet_kind_t kind, buf_t *bytes);
void connection_wake_member(connection_t *self, uint64_t at_us);

/* ---- sim_ports.c ---- */

/* Creates member->ports for a process that is about to start, and completes its configuration. */
void ports_configure(member_t *member, cores_cfg_t *cfg);
void ports_open(ports_t *self);
bool ports_are_listening(const ports_t *self);
void ports_stop_listening(ports_t *self);
/* An EVENT_SOCKET. The gateway sees its effect in its next turn. */
void ports_handle(ports_t *self, const occurrence_t *event);
/* These surround each turn of the gateway. */
void ports_receive(ports_t *self);
void ports_send(ports_t *self);
/* The process ends. Call the first function before its cores are destroyed, and the second afterwards. */
void ports_close(ports_t *self, bool is_silent);
void ports_destroy(ports_t **self_p);

/* ---- sim_etcd_port.c: as in sim_ports.c ---- */

void etcd_port_configure(member_t *member, cores_cfg_t *cfg);
void etcd_port_open(etcd_port_t *self);
/* Refuses new connections, and sends the clients of the others away. */
void etcd_port_stop(etcd_port_t *self);
void etcd_port_handle(etcd_port_t *self, const occurrence_t *event);
void etcd_port_receive(etcd_port_t *self);
/* Returns true if the gateway needs another turn. */
bool etcd_port_send(etcd_port_t *self);
void etcd_port_close(etcd_port_t *self, bool is_silent);
void etcd_port_destroy(etcd_port_t **self_p);

/* ---- sim_gateways.c: for every mode ---- */

/* Call these before and after cores_new. */
void gateways_configure(member_t *member, cores_cfg_t *cfg);
void gateways_complete(member_t *member, const cores_cfg_t *cfg, cores_t *cores);
/* Takes an EVENT_SOCKET, and returns the gateway that needs a turn for it. */
actor_id_t gateways_handle(member_t *member, const occurrence_t *event);
/* These surround the end of each actor's turn. The second returns true if the actor needs another one. */
void gateways_receive(member_t *member, actor_id_t id);
bool gateways_send(member_t *member, actor_id_t id);
