#include "actors/gateway/discovery/dns_reply.h"

#include <stdlib.h>

enum { EDNS_BYTES = 11, FIRST_BYTES = 512 };
enum { QUESTIONS, ANSWERS, AUTHORITIES, ADDITIONS }; /* in the order of the header's counts */

/* ldns returns NULL when it is out of memory. */
static void *check_allocated(void *object)
{
    if (!object) {
        abort();
    }
    return object;
}

/* ---- records ---- */

ldns_rr *dns_record(const ldns_rdf *owner, ldns_rr_type type, uint32_t ttl_s)
{
    ldns_rr *record = check_allocated(ldns_rr_new());
    ldns_rr_set_owner(record, check_allocated(ldns_rdf_clone(owner)));
    ldns_rr_set_type(record, type);
    ldns_rr_set_class(record, LDNS_RR_CLASS_IN);
    ldns_rr_set_ttl(record, ttl_s);
    return record;
}

void dns_push(ldns_rr *record, ldns_rdf_type type, const void *data, size_t size)
{
    ldns_rr_push_rdf(record, check_allocated(ldns_rdf_new_frm_data(type, size, data)));
}

void dns_push_number(ldns_rr *record, uint32_t number, size_t size)
{
    uint8_t bytes[4];
    ldns_write_uint32(bytes, number);
    dns_push(record, size == 2 ? LDNS_RDF_TYPE_INT16 : LDNS_RDF_TYPE_INT32,
             bytes + sizeof bytes - size, size);
}

/* ---- messages ---- */

static int compare_names(const void *a, const void *b)
{
    return ldns_dname_compare(a, b);
}

static void free_name(ldns_rbnode_t *node, void *context)
{
    (void)context;
    ldns_rdf_deep_free((ldns_rdf *)(uintptr_t)node->key);
    free(node);
}

static const uint8_t no_header[DNS_HEADER_BYTES];

void dns_reply_begin(dns_reply_t *self, const dns_query_t *query, size_t bytes_max)
{
    *self = (dns_reply_t){.buffer = check_allocated(ldns_buffer_new(FIRST_BYTES)),
                          .names = check_allocated(ldns_rbtree_create(compare_names)),
                          .bytes_max = bytes_max - (query->has_edns ? EDNS_BYTES : 0)};
    ldns_buffer_write(self->buffer, no_header, sizeof no_header);
    if (query->question) {
        ldns_rr2buffer_wire_compress(self->buffer, query->question, LDNS_SECTION_QUESTION,
                                     self->names);
        self->counts[QUESTIONS]++;
    }
}

/* An answer's owner is the name in the question. Pointing there directly spares ldns's search for it, which is most of
 * the work for these types. Their data is never compressed (RFC 2782). */
static void write_record(dns_reply_t *self, ldns_pkt_section section, const ldns_rr *record)
{
    enum { POINTER = 0xc000, BYTES_BEFORE_DATA = 12 };
    ldns_rr_type type = ldns_rr_get_type(record);
    if (section != LDNS_SECTION_ANSWER ||
        (type != LDNS_RR_TYPE_A && type != LDNS_RR_TYPE_AAAA && type != LDNS_RR_TYPE_SRV)) {
        ldns_rr2buffer_wire_compress(self->buffer, record, section, self->names);
        return;
    }
    size_t bytes = dns_answer_bytes(record);
    if (!ldns_buffer_reserve(self->buffer, bytes)) {
        abort();
    }
    ldns_buffer_write_u16(self->buffer, POINTER | DNS_HEADER_BYTES);
    ldns_buffer_write_u16(self->buffer, (uint16_t)type);
    ldns_buffer_write_u16(self->buffer, (uint16_t)ldns_rr_get_class(record));
    ldns_buffer_write_u32(self->buffer, ldns_rr_ttl(record));
    ldns_buffer_write_u16(self->buffer, (uint16_t)(bytes - BYTES_BEFORE_DATA));
    ldns_rr_rdata2buffer_wire(self->buffer, record);
}

bool dns_reply_add(dns_reply_t *self, ldns_pkt_section section, ldns_rr **record_p)
{
    size_t before = ldns_buffer_position(self->buffer);
    /* ldns keeps the offset of a record's length in 16 bits. Beyond 64 KiB it would overwrite the question. */
    self->is_full |= before + ldns_rr_uncompressed_size(*record_p) > LDNS_MAX_PACKETLEN;
    if (!self->is_full) {
        write_record(self, section, *record_p);
        /* A dropped record leaves stale entries in `names`, so no record may be added after it. */
        self->is_full = ldns_buffer_position(self->buffer) > self->bytes_max;
    }
    ldns_rr_free(*record_p);
    *record_p = NULL;
    if (self->is_full) {
        ldns_buffer_set_position(self->buffer, before);
        self->is_truncated |= section == LDNS_SECTION_ANSWER;
        return false;
    }
    self->counts[section == LDNS_SECTION_ANSWER      ? ANSWERS
                 : section == LDNS_SECTION_AUTHORITY ? AUTHORITIES
                                                     : ADDITIONS]++;
    return true;
}

size_t dns_reply_capacity(const dns_reply_t *self)
{
    /* Near the maximum size, dns_reply_add also needs space for the uncompressed owner name. */
    size_t end = LDNS_MAX_PACKETLEN - LDNS_MAX_DOMAINLEN;
    size_t used = ldns_buffer_position(self->buffer);
    end = self->bytes_max < end ? self->bytes_max : end;
    return used < end ? end - used : 0;
}

size_t dns_answer_bytes(const ldns_rr *record)
{
    enum { POINTER_BYTES = 2 };
    return ldns_rr_uncompressed_size(record) - ldns_rdf_size(ldns_rr_owner(record)) + POINTER_BYTES;
}

static void write_edns(dns_reply_t *self, const dns_query_t *query, int rcode)
{
    enum { UDP_BYTES = 1232, RCODE_BITS = 4, WANTS_DNSSEC = 0x8000 };
    ldns_buffer *out = self->buffer;
    ldns_buffer_reserve(out, EDNS_BYTES);
    ldns_buffer_write_u8(out, 0); /* owner: the root */
    ldns_buffer_write_u16(out, LDNS_RR_TYPE_OPT);
    ldns_buffer_write_u16(out, UDP_BYTES); /* the UDP payload size that we advertise */
    ldns_buffer_write_u8(out, (uint8_t)((unsigned)rcode >> RCODE_BITS));
    ldns_buffer_write_u8(out, 0);
    ldns_buffer_write_u16(out, query->wants_dnssec ? WANTS_DNSSEC : 0);
    ldns_buffer_write_u16(out, 0);
    self->counts[ADDITIONS]++;
}

slice_t dns_reply_end(dns_reply_t *self, const dns_query_t *query, int rcode, bool is_truncated)
{
    enum { IS_ANSWER = 0x8000, OPCODE_SHIFT = 11, AUTHORITATIVE = 0x400, TRUNCATED = 0x200 };
    enum { RECURSION = 0x100, RCODE_MASK = 15 };
    if (query->has_edns) {
        write_edns(self, query, rcode);
    }
    bool is_ours = rcode == LDNS_RCODE_NOERROR || rcode == LDNS_RCODE_NXDOMAIN;
    unsigned flags = IS_ANSWER | (unsigned)query->opcode << OPCODE_SHIFT |
                     (is_ours ? AUTHORITATIVE : 0u) | (is_truncated ? TRUNCATED : 0u) |
                     (query->wants_recursion ? RECURSION : 0u) | ((unsigned)rcode & RCODE_MASK);
    ldns_buffer_write_u16_at(self->buffer, 0, query->id);
    ldns_buffer_write_u16_at(self->buffer, 2, (uint16_t)flags);
    for (size_t i = 0; i < sizeof self->counts / sizeof *self->counts; i++) {
        ldns_buffer_write_u16_at(self->buffer, 4 + 2 * i, self->counts[i]);
    }
    return slice(ldns_buffer_begin(self->buffer), ldns_buffer_position(self->buffer));
}

void dns_reply_deinit(dns_reply_t *self)
{
    ldns_traverse_postorder(self->names, free_name, NULL);
    ldns_rbtree_free(self->names);
    ldns_buffer_free(self->buffer);
    *self = (dns_reply_t){0};
}
