/* redact. tests/integration/security/test_secrets_in_errors.py checks the programs that use it. */
#include <stdlib.h>

#include "base/text/redact.h"
#include "base/xalloc.h"
#include "tests/support/test.h"

static void assert_shown(char *shown, const char *expected)
{
    assert_string_equal(shown, expected);
    free(shown);
}

TEST(ordinary_paths_and_addresses_are_shown)
{
    static const char *const texts[] = {
        "", "app.creds\n", "/etc/quoral/credentials/application.json", "/Users/Jane/Projects/App2/Config/Secrets/creds",
        "/run/credentials/worker@1.service/app.creds", "/etc/secret-key", "{{ quoral_credentials }}", "jane@corp.test",
        "${CREDENTIALS_DIRECTORY}/application.creds", "default=http://Member-One.corp.test:2380", "[fe80::1%eth0]:2379",
        "/var/lib/docker/volumes/3f7a9c0e5b1d48269e0c7a5b3d1f8e64/_data", "ipc://@worker", "unix:///run/user@1/what?",
        "http://a:1,unix:@b", "a:1,UNIXS://@b,c:1", "DESKTOP-4F7K2LM.corp.example.com",
        "Quoral-NLB-Prod-EU1.Internal.Example.com", "etcd@1=http://a:2380,etcd@2=http://b:2380"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_shown(redact(texts[i]), texts[i]);
        assert_null(redact_check_addresses(texts[i]));
    }
}

TEST(a_list_may_have_an_address_on_each_line)
{
    assert_null(redact_check_addresses("http://member1:2379\nhttp://member2:2379\n"));
}

TEST(a_url_loses_its_user_information_and_query)
{
    static const char *const cases[][2] = {
        {"https://u:p@a:1", "https://***@a:1"},
        {"u:p@a:1", "***@a:1"},
        {"https://token@a", "https://***@a"},
        {"http://u:p,/ #@x@a:1/b", "http://***@a:1/b"},
        {"m=http://a:1,n=http://u:p@b:1,unix:@c", "m=http://a:1,n=http://***@b:1,unix:@c"},
        {"http://a/b?token=t", "http://a/b?***"},
        {"http://u:p@a?t", "http://***@a?***"},
        {"http://a?user=u@b&token=t", "http://***"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_shown(redact(cases[i][0]), cases[i][1]);
        assert_non_null(redact_check_addresses(cases[i][0]));
    }
}

TEST(an_unknown_word_loses_its_value)
{
    static const char *const cases[][2] = {
        {"--pasword", "--pasword"},        {"--password p", "--password ***"}, {"--password:p", "--password:***"},
        {"PASSWORD=p", "PASSWORD=***"},    {"http://a:1", "http://a:1"},       {"u:p@a:1", "***@a:1"},
        {"password:p", "password:***"},    {"a:1", "a:1"},                     {"-----BEGIN EC KEY", REDACTED},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_shown(redact_unknown(cases[i][0]), cases[i][1]);
    }
}

TEST(a_message_loses_every_form_of_its_input)
{
    assert_shown(redact_in(xstrdup("\"-----BEGIN\\nk\": open -----BEGIN\nk: failed"), "-----BEGIN\nk", "--key"),
                 "\"(--key is not shown: it may be a secret)\": open (--key is not shown: it may be a secret): failed");
    assert_shown(redact_in(xstrdup("open a: failed"), "", "--key"), "open a: failed");
}
