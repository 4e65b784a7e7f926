/* client_endpoints: converts endpoint lists to ZeroMQ addresses, or explains why it cannot. */
#include <stdlib.h>
#include <string.h>

#include "client/native/connection/client_endpoints.h"
#include "tests/support/test.h"

/* Returns the addresses separated by bars, or the error. */
static void expect(const char *list, const char *expected)
{
    char text[256] = "";
    char **endpoints = NULL;
    size_t count = 0;
    char *error = client_endpoints_parse(list, &endpoints, &count);
    for (size_t i = 0; i < count; i++) {
        strcat(strcat(text, i > 0 ? "|" : ""), endpoints[i]);
        free(endpoints[i]);
    }
    free(endpoints);
    assert_string_equal(error ? error : text, expected);
    free(error);
}

TEST(lists_are_read_as_scripts_write_them)
{
    expect("tcp://a:1,b:2,ipc:///p", "tcp://a:1|tcp://b:2|ipc:///p");
    expect(",a:1,, b:2 ,", "tcp://a:1|tcp://b:2");
    expect("\"a:1,b:2\"\r\n", "tcp://a:1|tcp://b:2");
    expect("a:1\nb:2\n", "tcp://a:1|tcp://b:2");
    expect("'HTTP://a:1'", "tcp://a:1");
    expect("TCP://a:1,IPC:///P", "tcp://a:1|ipc:///P");
}

TEST(what_is_no_endpoint_has_a_reason)
{
    expect("", "no endpoints were given");
    expect(" ,''", "no endpoints were given");
    expect("a", "endpoint \"a\": expected HOST:PORT");
    expect("a:65535", "tcp://a:65535");
    expect("a:67917", "endpoint \"a:67917\": the port is not between 1 and 65535");
    expect("a:0", "endpoint \"a:0\": the port is not between 1 and 65535");
    expect("a:1 b:2", "endpoint \"a:1 b:2\": an address cannot contain spaces; separate endpoints with commas");
    expect("https://a:1", "endpoint \"https://a:1\": the scheme must be tcp, ipc or http");
}
