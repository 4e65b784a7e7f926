/* dns_selection: the order of selection after random changes, compared with a model that sorts all instances. The model
 * reads the instance set, so this also checks the service's index. */
#include "actors/gateway/discovery/dns_selection.h"

#include <stdio.h>
#include <stdlib.h>

#include "actors/gateway/discovery/directory.h"
#include "base/containers/hash.h"
#include "base/prng.h"
#include "tests/support/directory_find.h"
#include "tests/support/scale.h"
#include "tests/support/test.h"

enum { NAMES = 700, NOW_MS = 1000000 };

typedef struct {
    directory_t *directory;
    prng_t random;
    int64_t revision;
} fleet_t;

static void change(fleet_t *self, size_t number, const char *value)
{
    char key[40];
    snprintf(key, sizeof key, "/services/s/%zu", number);
    native_kv_t kv = {.key = slice_str(key),
                      .value = slice_str(value ? value : ""),
                      .create_revision = self->revision,
                      .mod_revision = self->revision};
    if (value) {
        directory_put(self->directory, NULL, &kv, NOW_MS);
    } else {
        directory_delete(self->directory, NULL, &kv,
                         (removal_t){.cause = REMOVAL_EXPIRED, .ttl_s = 10}, NOW_MS);
    }
}

static void put_at_random(fleet_t *self)
{
    static const char *const hosts[][2] = {{"10.0.0.", ":80"}, {"10.0.0.", ":81"},
                                           {"10.0.0.", ""},    {"[fd00::", "]:80"},
                                           {"host", ":80"},    {"ipc:///", ""}};
    const char *const *host = hosts[prng_below(&self->random, sizeof hosts / sizeof *hosts)];
    uint64_t bits = prng_next(&self->random);
    char value[200];
    snprintf(value, sizeof value,
             "{\"address\":\"%s%u%s\",\"weight\":%u,\"state\":\"%s\",\"metadata\":{\"zone\":\"%u\","
             "\"v\":\"%u\"}}",
             host[0], (unsigned)(bits % 101), host[1], (unsigned)(bits % 7),
             bits % 11 ? "ready" : "unready", (unsigned)(bits % 3 ? bits % 2 : bits % 97),
             (unsigned)(bits % 5));
    change(self, prng_below(&self->random, NAMES), value);
}

/* One revision: a few changes, many, or the expiry of most or all instances. */
static void change_at_random(fleet_t *self)
{
    uint64_t kind = prng_below(&self->random, 12);
    self->revision++;
    for (size_t i = 0; kind < 2 && i < NAMES; i++) {
        if (kind == 0 || i % 5) {
            change(self, i, NULL);
        }
    }
    for (size_t left = kind < 2 ? 0 : kind < 4 ? NAMES : 20; left; left--) {
        put_at_random(self);
        if (left % 4 == 0) {
            change(self, prng_below(&self->random, NAMES), NULL);
        }
    }
    directory_update(self->directory, NOW_MS);
}

typedef struct {
    const service_instance_t *instance;
    address_t address;
    uint64_t score, weight;
} expected_t;

static int by_state_and_score(const void *a, const void *b)
{
    const expected_t *x = a;
    const expected_t *y = b;
    if (x->instance->state != y->instance->state) {
        return x->instance->state == INSTANCE_SET_READY ? -1 : 1;
    }
    return x->score < y->score ? -1 : x->score > y->score;
}

static size_t sort_offered(const instance_set_t *set, const dns_criteria_t *criteria,
                           expected_t *out)
{
    size_t count = 0;
    for (size_t i = 0; i < instance_set_size(set); i++) {
        const service_instance_t *instance = instance_set_at(set, i);
        out[count] = (expected_t){
            instance, address_read(instance->value.address),
            hash_u64(criteria->client_hash ^ hash_slice_stable(slice_str(instance->name))),
            instance->value.weight};
        bool has_target = out[count].address.port && out[count].address.kind != ADDRESS_UNUSABLE;
        count += instance->state != INSTANCE_SET_UNREADY && instance->value.weight &&
                 dns_filter_matches(criteria->filter, &instance->value) &&
                 (has_target || !criteria->is_srv);
    }
    qsort(out, count, sizeof *out, by_state_and_score);
    return count;
}

static size_t keep_best(const dns_criteria_t *criteria, expected_t *items, size_t count)
{
    const instance_set_state_t best = count ? items[0].instance->state : INSTANCE_SET_READY;
    bool has_preferred = false;
    for (size_t i = 0; i < count; i++) {
        has_preferred |=
            items[i].instance->state == best &&
            (criteria->needs_no_address || items[i].address.kind != ADDRESS_UNUSABLE) &&
            dns_filter_prefers(criteria->filter, &items[i].instance->value);
    }
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if ((criteria->is_srv || items[i].instance->state == best) &&
            (!has_preferred || dns_filter_prefers(criteria->filter, &items[i].instance->value))) {
            items[kept++] = items[i];
        }
    }
    return kept;
}

/* Keeps the host names, and the first instance of each IPv4 address. */
static size_t merge_ipv4(expected_t *items, size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        size_t same = items[i].address.kind == ADDRESS_IPV4 ? 0 : kept;
        while (same < kept && !slice_equal(items[same].address.host, items[i].address.host)) {
            same++;
        }
        if (same < kept) {
            items[same].weight += items[i].weight;
        } else if (items[i].address.kind == ADDRESS_IPV4 || items[i].address.kind == ADDRESS_NAME) {
            items[kept++] = items[i];
        }
    }
    return kept;
}

static void expect_order(const directory_service_t *service, const dns_criteria_t *criteria)
{
    static expected_t expected[NAMES];
    size_t count = keep_best(criteria, expected,
                             sort_offered(service->folders[0].instances, criteria, expected));
    dns_selection_t selection = dns_select(service, criteria);
    if (!criteria->is_srv && !criteria->needs_no_address) {
        count = merge_ipv4(expected, count);
        dns_selection_drop(&selection, ADDRESS_IPV6);
        dns_selection_drop(&selection, ADDRESS_UNUSABLE);
        selection.merges_addresses = true;
    }
    for (size_t i = 0; i < count; i++) {
        const dns_choice_t *choice = dns_selection_next(&selection);
        assert_non_null(choice);
        assert_ptr_equal(directory_entry_instance(choice->entry), expected[i].instance);
        assert_int_equal(choice->weight, expected[i].weight);
    }
    assert_null(dns_selection_next(&selection));
    dns_selection_deinit(&selection);
}

TEST(instances_are_selected_in_the_order_of_the_model)
{
    fleet_t fleet = {.directory = directory_new(SIZE_MAX / 2), .random = {1}};
    size_t suspects = 0;
    for (int step = 0; step < SCALED(150); step++) {
        change_at_random(&fleet);
        const directory_service_t *service = directory_find(fleet.directory, "s");
        suspects += service ? instance_set_suspects(service->folders[0].instances) : 0;
        for (unsigned kind = 0; service && kind < 12; kind++) {
            dns_filter_t filter = {0};
            char zone[40];
            snprintf(zone, sizeof zone, "prefer-zone-%u", (unsigned)prng_below(&fleet.random, 8));
            assert_true(kind % 2 || dns_filter_add(&filter, slice_str("v-3")));
            assert_true(kind / 2 % 2 || dns_filter_add(&filter, slice_str(zone)));
            expect_order(service, &(dns_criteria_t){.filter = &filter,
                                                    .client_hash = prng_next(&fleet.random),
                                                    .is_srv = kind / 4 == 1,
                                                    .needs_no_address = kind / 4 == 2});
        }
    }
    assert_true(suspects > 0);
    directory_destroy(&fleet.directory);
}

TEST(an_answer_sorts_few_of_many_instances)
{
    enum { MANY = 10000, TAKEN = 30 };
    fleet_t fleet = {.directory = directory_new(SIZE_MAX / 2), .revision = 1};
    for (size_t i = 0; i < MANY; i++) {
        change(&fleet, MANY + i, "{\"address\":\"10.0.0.1:80\"}");
    }
    directory_update(fleet.directory, NOW_MS);
    for (uint64_t client = 0; client < 20; client++) {
        const dns_criteria_t criteria = {.filter = &(dns_filter_t){.required_n = 0},
                                         .client_hash = client};
        dns_selection_t selection = dns_select(directory_find(fleet.directory, "s"), &criteria);
        assert_int_equal(selection.count, MANY);
        for (size_t i = 0; i < TAKEN; i++) {
            assert_non_null(dns_selection_next(&selection));
        }
        assert_true(selection.sorted < (size_t)10 * TAKEN);
        dns_selection_deinit(&selection);
    }
    directory_destroy(&fleet.directory);
}
