/* Tests which member lists keep a worker on loopback. tests/python/test_scope.py has the same URLs. */
#include "base/prng.h"
#include "client/native/sockets/client_address.h"
#include "client/native/workers/client_scope.h"
#include "messages/field_numbers.h"
#include "tests/support/test.h"

enum { LOCAL_URLS = 8 }; /* the first ones */
static const char *const urls[] = {
    "http://localhost:2379", "https://127.8.0.1:2380", "http://[::1]:2379", "http://[0:0::1]:1",
    "unix://localhost:1", "unixs:///run/member", "ipc://@member", "tcp://10.0.0.1:0;127.0.0.1:2381",
    "http://10.0.0.1:2379", "http://0.0.0.0:2379", "http://[::]:2379", "http://127.example.com:2379",
    "http://localhost.example.com:2379", "http://unix:2379", "tcp://127.0.0.1:0;10.0.0.1:2381", "http://:2379", ""};

TEST(only_unix_sockets_localhost_and_loopback_addresses_are_local)
{
    for (size_t i = 0; i < sizeof urls / sizeof *urls; i++) {
        assert_int_equal(client_address_is_loopback(urls[i]), i < LOCAL_URLS);
    }
}

TEST(one_remote_url_of_any_member_decides_and_a_damaged_list_decides_nothing)
{
    prng_t prng = {1};
    for (int round = 0; round < 2000; round++) {
        client_scope_kind_t expected = CLIENT_SCOPE_UNKNOWN;
        buf_t response = {0};
        for (size_t members = prng_below(&prng, 4); members > 0; members--) {
            buf_t member = {0};
            buf_field_bytes(&member, PB_MEMBER_NAME, slice_str("http://name:1"));
            for (size_t n = prng_below(&prng, 3); n > 0; n--) {
                size_t i = prng_below(&prng, LOCAL_URLS + 2);
                uint32_t field = prng_below(&prng, 2) ? PB_MEMBER_PEER_URLS : PB_MEMBER_CLIENT_URLS;
                buf_field_bytes(&member, field, slice_str(urls[i]));
                bool is_local = i < LOCAL_URLS && expected != CLIENT_SCOPE_NETWORK;
                expected = is_local ? CLIENT_SCOPE_LOOPBACK : CLIENT_SCOPE_NETWORK;
            }
            buf_field_bytes(&response, PB_MEMBER_LIST_RESPONSE_MEMBERS, buf_slice(&member));
            buf_deinit(&member);
        }
        assert_int_equal(client_scope_read(buf_slice(&response)), expected);
        if (response.len > 0) {
            assert_int_equal(client_scope_read(slice(response.data, response.len - 1)), CLIENT_SCOPE_UNKNOWN);
        }
        buf_deinit(&response);
    }
}
