/* request_stats: the numbers and text of the log line "request stats". The expected values match etcd 3.7.1. */
#include <etcd/rpc.pb-c.h>

#include "actors/gateway/grpc/request_stats.h"
#include "messages/limits.h"
#include "tests/support/test.h"

static void expect(method_t method, slice_t request, slice_t response, request_stats_t numbers,
                   const char *text)
{
    buf_t content = {0};
    request_stats_t stats = request_stats(method, request, response, &content);
    buf_byte(&content, '\0');
    assert_string_equal((const char *)content.data, text);
    assert_memory_equal(&stats, &numbers, sizeof stats);
    buf_deinit(&content);
}

TEST(a_range_has_its_arguments_and_the_count)
{
    buf_t request = {0};
    buf_t response = {0};
    buf_field_bytes(&request, 1, slice_str("foo"));
    buf_field_bytes(&request, 2, slice_str("fop"));
    buf_field_u64(&request, 3, 10);
    buf_field_u64(&request, 5, 2);
    buf_field_u64(&request, 7, 1);
    buf_field_u64(&request, 999, 1); /* unknown fields are omitted */
    buf_field_u64(&response, 4, 12);
    expect(METHOD_RANGE, buf_slice(&request), buf_slice(&response),
           (request_stats_t){0, (int64_t)request.len, 12, 2},
           "key:\"foo\" range_end:\"fop\" limit:10 sort_order:DESCEND serializable:true");
    expect(METHOD_RANGE, buf_slice(&request), slice(NULL, 0),
           (request_stats_t){0, (int64_t)request.len, 0, 0},
           "key:\"foo\" range_end:\"fop\" limit:10 sort_order:DESCEND serializable:true");
    buf_deinit(&request);
    buf_deinit(&response);
}

TEST(only_the_size_of_a_value_is_logged)
{
    buf_t request = {0};
    const uint8_t key[] = {'k', 0x01, 0xff, '\n', '"', 0xe2, 0x80, 0xae}; /* ends in U+202E */
    buf_field_bytes(&request, 1, slice(key, sizeof key));
    buf_field_bytes(&request, 2, slice_str("secret"));
    buf_field_u64(&request, 3, UINT64_MAX);
    expect(METHOD_PUT, buf_slice(&request), slice("", 0),
           (request_stats_t){1, (int64_t)request.len, 0, 0},
           "key:\"k\\x01\\xff\\n\\\"\\u202e\" value_size:6 lease:-1");
    buf_deinit(&request);
}

static void append_op(buf_t *out, uint32_t branch, uint32_t kind, const buf_t *request)
{
    buf_t op = {0};
    buf_field_bytes(&op, kind, buf_slice(request));
    buf_field_bytes(out, branch, buf_slice(&op));
    buf_deinit(&op);
}

TEST(a_transaction_counts_the_executed_branch)
{
    buf_t put = {0};
    buf_t compare = {0};
    buf_t txn = {0};
    buf_t outer = {0};
    buf_field_u64(&compare, 1, 1);
    buf_field_u64(&compare, 2, 3);
    buf_field_bytes(&compare, 3, slice_str("c"));
    buf_field_bytes(&compare, 7, slice_str("secret"));
    buf_field_bytes(&put, 1, slice_str("p"));
    buf_field_bytes(&put, 2, slice_str("secret"));
    buf_field_bytes(&txn, 1, buf_slice(&compare));
    append_op(&txn, 2, 2, &put);
    append_op(&txn, 2, 3,
              &compare); /* fields with the wrong wire type for a DeleteRange are omitted */
    append_op(&txn, 3, 2, &put);
    static const char text[] = "compare:<result:GREATER target:VALUE key:\"c\" value_size:6> "
                               "success:<request_put:<key:\"p\" value_size:6> "
                               "request_delete_range:<>> "
                               "failure:<request_put:<key:\"p\" value_size:6>>";
    int64_t op = (int64_t)put.len + 2;
    expect(METHOD_TXN, buf_slice(&txn), slice("\x10\x01", 2),
           (request_stats_t){2, op + (int64_t)compare.len + 2, 0, 2}, text);
    expect(METHOD_TXN, buf_slice(&txn), slice("", 0), (request_stats_t){1, op, 0, 0}, text);
    expect(METHOD_TXN, buf_slice(&txn), slice(NULL, 0), (request_stats_t){0, 0, 0, 0}, text);
    append_op(&outer, 3, 4, &txn);
    expect(METHOD_TXN, buf_slice(&outer), slice("", 0),
           (request_stats_t){1, (int64_t)outer.len - 2, 0, 0},
           "compare:<> success:<> failure:<request_txn:<compare:<result:GREATER target:VALUE "
           "key:\"c\" value_size:6> success:<request_put:<key:\"p\" value_size:6> "
           "request_delete_range:<>> failure:<request_put:<key:\"p\" value_size:6>>>>");
    buf_deinit(&put);
    buf_deinit(&compare);
    buf_deinit(&txn);
    buf_deinit(&outer);
}

TEST(other_methods_have_no_numbers)
{
    buf_t content = {0};
    request_stats_t stats =
        request_stats(METHOD_LEASE_GRANT, slice("\x08\x01", 2), slice("", 0), &content);
    assert_int_equal(content.len, 0);
    assert_int_equal(
        stats.request_count + stats.request_size + stats.response_count + stats.response_size, -4);
}

static size_t text_len(const buf_t *request, method_t method)
{
    buf_t content = {0};
    (void)request_stats(method, buf_slice(request), slice("", 0), &content);
    assert_memory_equal(content.data + content.len - 3, "...", 3);
    size_t len = content.len;
    buf_deinit(&content);
    return len;
}

TEST(large_and_deep_requests_are_cut_short)
{
    buf_t request = {0};
    uint8_t *key = buf_reserve(&request, 1 << 20);
    memset(key, 0xff, 1 << 20); /* each byte is printed as four characters */
    buf_t put = {0};
    buf_field_bytes(&put, 1, slice(key, 1 << 20));
    assert_in_range(text_len(&put, METHOD_PUT), LIMIT_LOGGED_REQUEST_BYTES,
                    4 * LIMIT_LOGGED_REQUEST_BYTES + 100);
    buf_clear(&put);
    for (int i = 0; i < 100000; i++) {
        buf_field_bytes(&put, 3, slice("\x1a\x00", 2));
    }
    assert_in_range(text_len(&put, METHOD_TXN), LIMIT_LOGGED_REQUEST_BYTES,
                    LIMIT_LOGGED_REQUEST_BYTES + 100);
    buf_t nested = {0};
    for (int i = 0; i < 1000; i++) { /* requests that the decoder rejects are logged too */
        buf_t next = {0};
        append_op(&next, 2, 4, &nested);
        buf_deinit(&nested);
        nested = next;
    }
    buf_t content = {0};
    (void)request_stats(METHOD_TXN, buf_slice(&nested), slice(NULL, 0), &content);
    assert_in_range(content.len, 100, 2000);
    buf_deinit(&content);
    buf_deinit(&nested);
    buf_deinit(&put);
    buf_deinit(&request);
}

TEST(malformed_requests_are_printed_up_to_the_error)
{
    buf_t content = {0};
    (void)request_stats(METHOD_PUT, slice("\x0a\x01k\x12\x7f", 5), slice(NULL, 0), &content);
    buf_byte(&content, '\0');
    assert_string_equal((const char *)content.data, "key:\"k\"");
    buf_deinit(&content);
}

TEST(a_response_in_parts_has_the_same_stats_however_it_is_split)
{
    static const uint8_t filler[200] = {0x20, 0x80, 0x20};
    static const method_t methods[] = {METHOD_RANGE, METHOD_DELETE_RANGE, METHOD_TXN,
                                       METHOD_LEASE_TIME_TO_LIVE};
    slice_t request = slice("\x12\x02\x0a\x00\x1a\x00\x1a\x00", 8); /* as a Txn: 1 and 2 operations */
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
        bool is_range = methods[i] == METHOD_RANGE;
        buf_t response = {0};
        buf_t content = {0};
        buf_field_bytes(&response, 1, slice(filler, 46));
        buf_field_u64(&response, 2, is_range ? 0 : 500000);
        buf_field_bytes(&response, is_range ? 2 : 3, slice(filler, sizeof filler));
        buf_field_u64(&response, 4, is_range ? 32 * 128 * 128 + 32 : 0);
        request_stats_t whole = request_stats(methods[i], request, buf_slice(&response), &content);
        for (size_t step = 1; step <= response.len; step++) {
            response_ends_t ends = {0};
            for (size_t at = 0; at < response.len; at += step) {
                size_t len = response.len - at < step ? response.len - at : step;
                response_ends_add(&ends, slice(response.data + at, len));
            }
            request_stats_t parts = request_stats_of_parts(methods[i], request, &ends, &content);
            assert_memory_equal(&parts, &whole, sizeof whole);
        }
        buf_deinit(&response);
        buf_deinit(&content);
    }
}
