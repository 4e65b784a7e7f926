/* Fuzzes the DNS server with arbitrary queries about services that have arbitrary names and addresses. Every response
 * must be parsable and within the size limit. */
#include <assert.h>
#include <ldns/ldns.h>
#include <stdint.h>
#include <stdlib.h>

#include "actors/gateway/discovery/dns.h"
#include "actors/gateway/discovery/dns_query.h"
#include "base/text/json_writer.h"
#include "messages/limits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static slice_t take(slice_t *in, size_t len)
{
    slice_t part = slice(in->data, len < in->len ? len : in->len);
    *in = slice_skip(*in, part.len);
    return part;
}

static size_t take_length(slice_t *in)
{
    slice_t part = take(in, 1);
    return part.len ? part.data[0] % 32 : 0;
}

/* Registers one instance whose key comes from the input, and two with fixed keys that queries are more likely to match.
 * The address comes from the input. */
static void fill(directory_t *directory, slice_t *in)
{
    slice_t names[] = {take(in, take_length(in)), slice_str("a.b/c.d"), slice_str("a.b/c")};
    slice_t address = take(in, take_length(in));
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        buf_t key = {0};
        buf_t value = {0};
        buf_text(&key, "/services/");
        buf_append(&key, names[i].data, names[i].len);
        buf_text(&value, "{\"address\":");
        json_write_slice(&(json_writer_t){.out = &value}, NULL, address);
        buf_text(&value, ",\"metadata\":{\"zone\":\"a\",\"\":\"\"}}");
        native_kv_t kv = {.key = buf_slice(&key),
                          .value = buf_slice(&value),
                          .create_revision = (int64_t)i + 1,
                          .mod_revision = (int64_t)i + 1};
        directory_put(directory, NULL, &kv, 1);
        directory_update(directory, 1);
        buf_deinit(&key);
        buf_deinit(&value);
    }
}

static void check(slice_t answer, dns_transport_t transport)
{
    ldns_pkt *packet = NULL;
    assert(transport == DNS_TCP || answer.len <= LIMIT_DNS_DATAGRAM_BYTES);
    ldns_status status = ldns_wire2pkt(&packet, answer.data, answer.len);
    assert(status == LDNS_STATUS_OK);
    assert(ldns_pkt_qr(packet));
    ldns_pkt_free(packet);
}

/* Sends the input unchanged. Then sends it as a service's name and as the conditions of a filter, each in a valid
 * query, so that name parsing is reliably reached. */
static void ask(dns_t *dns, const directory_t *directory, slice_t message,
                dns_transport_t transport)
{
    buf_t out = {0};
    buf_t query = {0};
    dns_request_t question = {.message = message, .transport = transport, .directory = directory};
    dns_answer(dns, &question, &out);
    if (out.len > 0) {
        check(buf_slice(&out), transport);
    }
    buf_clear(&out);
    buf_append(&query, "\0\1\1\0\0\1\0\0\0\0\0\0", DNS_HEADER_BYTES);
    buf_append(&query, message.data, message.len);
    buf_append(&query, "\7service\1q\0\0\1\0\1", 15);
    question.message = buf_slice(&query);
    dns_answer(dns, &question, &out);
    check(buf_slice(&out), transport);
    buf_clear(&out);
    query.len = DNS_HEADER_BYTES;
    buf_text(&query, "\1a\1b\7service");
    buf_append(&query, message.data, message.len);
    buf_append(&query, "\6filter\1q\0\0\41\0\1", 14);
    question.message = buf_slice(&query);
    dns_answer(dns, &question, &out);
    check(buf_slice(&out), transport);
    buf_deinit(&out);
    buf_deinit(&query);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    slice_t in = slice(data, len);
    metrics_t *metrics = calloc(1, sizeof *metrics);
    dns_cfg_t cfg = {.zone = "q", .ttl_s = 1, .seed = 1, .metrics = metrics};
    dns_t *dns = dns_new(&cfg);
    directory_t *directory = directory_new(LIMIT_DIRECTORY_BYTES);
    fill(directory, &in);
    ask(dns, directory, in, len % 2 ? DNS_UDP : DNS_TCP);
    directory_destroy(&directory);
    dns_destroy(&dns);
    free(metrics);
    return 0;
}
