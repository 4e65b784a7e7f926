/* The state of a response, which mvcc_response_describe.c fills in and mvcc_response.c works through.
 *
 * The literal bytes are one buffer. Items are the things between them whose bytes are not known yet: reads, and the
 * headers of fields that contain reads. They are kept in the order of their bytes in the message. */
#pragma once

#include "store/mvcc/read/mvcc_response.h"
#include "store/mvcc/read/mvcc_rest.h"

typedef enum { ITEM_FIELD, ITEM_RANGE, ITEM_PREVIOUS, ITEM_LEASE_KEYS } response_item_kind_t;

typedef struct {
    response_item_kind_t kind;
    size_t offset;  /* the number of literal bytes before it */
    size_t size;    /* of its own bytes; for a field, of the tag and the length */
    size_t kept;    /* how many of them the first pass has kept */
    uint32_t field; /* all but ITEM_RANGE */
    mvcc_place_t place;
    int64_t count;      /* ITEM_PREVIOUS */
    int64_t lease;      /* ITEM_LEASE_KEYS */
    size_t len;         /* ITEM_FIELD: of the content; only its literal bytes until it is sized */
    size_t inner_items; /* ITEM_FIELD */
    mvcc_range_t range; /* ITEM_RANGE: its slices point into `interval_bytes` */
    uint8_t *interval_bytes;
} response_item_t;

/* A read in progress. */
typedef struct {
    mvcc_cursor_t *cursor; /* ITEM_RANGE */
    int64_t next;          /* ITEM_PREVIOUS: the number of changes that are done */
    mvcc_rest_t rest;      /* ITEM_PREVIOUS */
    buf_t next_key;        /* ITEM_LEASE_KEYS */
} response_read_t;

struct mvcc_response {
    buf_t literal;
    response_item_t *items;
    size_t count, capacity;
    size_t bytes_max;
    api_error_t too_large;
    shared_t *pin; /* response_pin_t, or NULL */
    const kv_reader_t *reader;
    mvcc_head_t head;

    size_t next; /* the item that is being prepared or emitted */
    /* The first pass keeps the bytes of reads until it has enough. The read that it was in stays open, and is the first
     * that the second pass continues. Later reads are only measured. */
    buf_t kept;
    bool has_kept_enough;
    size_t open_item;
    response_read_t read;
    mvcc_cursor_t *measured_cursor; /* of a later range */
    int64_t measured_changes;
    buf_t measured_key;
    size_t size; /* of the prepared items; finally of the whole message */
    bool is_prepared;
    size_t sent, literal_sent, kept_sent, item_sent;
};

static inline size_t field_header_size(uint32_t field, size_t len)
{
    return varint_size((uint64_t)field << 3) + varint_size(len);
}
