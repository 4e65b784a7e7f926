/* client_filter: the order of the groups of candidates, and invalid filters. */
#include "client/native/services/client_filter.h"
#include "tests/support/test.h"

static const quoral_metadata_t version_2[] = {{"version", "2"}};

/* A macro, so that the metadata lives as long as the caller's block. */
#define instance(is, version, zone)                                                                \
    ((service_instance_t){                                                                         \
        .state = (is),                                                                             \
        .value = {.weight = 1,                                                                     \
                  .metadata = (instance_metadata_t[]){{"version", version}, {"zone", zone}},       \
                  .metadata_n = (const char *){zone} ? 2 : 1}})

static client_rank_t rank(quoral_filter_t given, service_instance_t candidate)
{
    client_filter_t filter;
    assert_null(client_filter_init(&filter, &given));
    client_rank_t result = client_filter_rank(&filter, &candidate);
    client_filter_deinit(&filter);
    return result;
}

TEST(a_ready_instance_in_another_zone_is_better_than_a_local_suspect)
{
    quoral_filter_t in_a = {.zone = "a"};
    client_rank_t order[] = {rank(in_a, instance(INSTANCE_SET_READY, "1", "a")),
                             rank(in_a, instance(INSTANCE_SET_READY, "1", "b")),
                             rank(in_a, instance(INSTANCE_SET_SUSPECT, "1", "a")),
                             rank(in_a, instance(INSTANCE_SET_SUSPECT, "1", NULL)),
                             CLIENT_RANK_NONE};
    for (size_t i = 1; i < sizeof order / sizeof *order; i++) {
        assert_true(order[i - 1] < order[i]);
    }
}

TEST(without_a_zone_every_instance_is_local)
{
    service_instance_t in_b = instance(INSTANCE_SET_READY, "1", "b");
    assert_int_equal(rank((quoral_filter_t){0}, in_b), CLIENT_RANK_READY_LOCAL);
    assert_int_equal(rank((quoral_filter_t){.zone = ""}, in_b), CLIENT_RANK_READY_LOCAL);
}

TEST(unready_draining_and_weightless_instances_are_no_candidates)
{
    service_instance_t weightless = instance(INSTANCE_SET_READY, "1", "a");
    weightless.value.weight = 0;
    quoral_filter_t any = {0};
    assert_int_equal(rank(any, weightless), CLIENT_RANK_NONE);
    assert_int_equal(rank(any, instance(INSTANCE_SET_UNREADY, "1", "a")), CLIENT_RANK_NONE);
    assert_int_equal(rank(any, instance(INSTANCE_SET_DRAINING, "1", "a")), CLIENT_RANK_NONE);
}

TEST(every_metadata_entry_must_match_exactly)
{
    quoral_filter_t one = {.metadata = version_2, .metadata_n = 1};
    assert_int_equal(rank(one, instance(INSTANCE_SET_READY, "2", "a")), CLIENT_RANK_READY_LOCAL);
    assert_int_equal(rank(one, instance(INSTANCE_SET_READY, "20", "a")), CLIENT_RANK_NONE);
    quoral_filter_t two = {.metadata = (quoral_metadata_t[]){{"version", "2"}, {"zone", ""}},
                           .metadata_n = 2};
    assert_int_equal(rank(two, instance(INSTANCE_SET_READY, "2", "")), CLIENT_RANK_READY_LOCAL);
    assert_int_equal(rank(two, instance(INSTANCE_SET_READY, "2", "a")), CLIENT_RANK_NONE);
    assert_int_equal(rank(two, instance(INSTANCE_SET_READY, "2", NULL)), CLIENT_RANK_NONE);
}

TEST(invalid_filters_are_rejected)
{
    const quoral_filter_t invalid[] = {
        {.metadata_n = 1},
        {.metadata = version_2, .metadata_n = INSTANCE_METADATA_MAX + 1},
        {.metadata = (quoral_metadata_t[]){{"version", NULL}}, .metadata_n = 1},
        {.metadata = (quoral_metadata_t[]){{NULL, "2"}}, .metadata_n = 1},
        {.metadata = (quoral_metadata_t[]){{"version", "1"}, {"version", "2"}}, .metadata_n = 2},
    };
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++) {
        client_filter_t filter;
        assert_non_null(client_filter_init(&filter, &invalid[i]));
    }
}
