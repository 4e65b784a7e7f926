/* host_port. fuzz_pool_address covers it with arbitrary input. */
#include "base/text/host_port.h"
#include "tests/support/test.h"

TEST(the_port_follows_the_last_colon)
{
    static const struct {
        const char *text, *host, *port;
        bool has_brackets;
        uint16_t number;
    } cases[] = {
        {"a:1", "a", "1", false, 1},          {"[::1]:65535", "::1", "65535", true, 65535},
        {"::1:00080", "::1", "00080", false, 80}, {"[]:1", "", "1", true, 1},
        {"[:1", "[", "1", false, 1},          {":", "", "", false, 0},
        {"a:*", "a", "*", false, 0},          {"a:65537", "a", "65537", false, 0},
        {"a:000080", "a", "000080", false, 0}, {"a:+1", "a", "+1", false, 0},
    };
    host_port_t parts;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_true(host_port_split(slice_str(cases[i].text), &parts));
        assert_true(slice_equal(parts.host, slice_str(cases[i].host)));
        assert_true(slice_equal(parts.port, slice_str(cases[i].port)));
        assert_int_equal(parts.has_brackets, cases[i].has_brackets);
        assert_int_equal(parts.port_number, cases[i].number);
    }
    assert_false(host_port_split(slice_str("a"), &parts));
    assert_false(host_port_split(slice(NULL, 0), &parts));
}
