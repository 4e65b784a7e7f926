/* tls_names: the table holds the answers of Go 1.27; the random test compares with a model that works on labels. */
#include "base/buf.h"
#include "base/prng.h"
#include "net/tls/tls_names.h"
#include "tests/support/test.h"

TEST(host_names_match_as_in_go)
{
    static const struct {
        const char *pattern, *host;
        bool matches;
    } cases[] = {
        {"a.test", "A.TEST", true},
        {"a.test", "a.test.", true},
        {"a.test.", "a.test.", true},
        {"a.test.", "a.test", false},
        {"*.etcd", "m1.etcd", true},
        {"*.etcd", "_m.etcd", true},
        {"*.etcd", "etcd", false},
        {"*.etcd", ".etcd", false},
        {"*.etcd", "a.b.etcd", false},
        {"*.etcd", "-m.etcd", false},
        {"*.etcd", "*.etcd", true},
        {"*.etcd.", "m1.etcd.", false},
        {"*", "m1", false},
        {"m*.etcd", "m1.etcd", false},
        {"*.*.test", "a.b.test", false},
        {"a b", "A B", true},
        {"", "", false},
        {".", ".", false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (tls_name_matches_host(slice_str(cases[i].pattern), slice_str(cases[i].host)) !=
            cases[i].matches) {
            fail_msg("%s for %s", cases[i].pattern, cases[i].host);
        }
    }
    assert_false(tls_name_matches_host(slice("a.test\0.b", 9), slice_str("a.test")));
}

enum { LABELS_MAX = 3 };

/* Labels by number, the top-level one first. */
typedef struct {
    size_t count;
    uint64_t labels[LABELS_MAX];
    buf_t text; /* with a dot in front */
} domain_t;

/* Some labels end in others, and each is written in either case. */
static domain_t random_domain(prng_t *random)
{
    static const char *const labels[][2] = {{"a", "A"}, {"ba", "Ba"}, {"b_a", "b_A"}};
    domain_t self = {.count = 1 + prng_below(random, LABELS_MAX)};
    for (size_t i = self.count; i-- > 0;) {
        self.labels[i] = prng_below(random, 3);
        buf_printf(&self.text, ".%s", labels[self.labels[i]][prng_below(random, 2)]);
    }
    return self;
}

TEST(random_names_are_compared_label_by_label)
{
    prng_t random = {1};
    for (int round = 0; round < 5000; round++) {
        domain_t name = random_domain(&random);
        domain_t base = random_domain(&random);
        bool is_within = name.count >= base.count &&
                         memcmp(name.labels, base.labels, base.count * sizeof *base.labels) == 0;
        slice_t host = slice_skip(buf_slice(&name.text), 1);
        slice_t dotted = buf_slice(&base.text);
        buf_t text = {0};
        buf_printf(&text, "*%.*s", (int)dotted.len, (const char *)dotted.data);
        bool is_child = is_within && name.count == base.count + 1;
        assert_int_equal(tls_name_matches_host(slice_skip(dotted, 1), host),
                         is_within && name.count == base.count);
        assert_int_equal(tls_name_matches_host(buf_slice(&text), host), is_child);
        buf_deinit(&text);
        buf_deinit(&name.text);
        buf_deinit(&base.text);
    }
}
