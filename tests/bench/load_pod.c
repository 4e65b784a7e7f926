/* Building a pod takes longer than storing it, so each one is a copy of its deployment's template with the holes filled
 * in. */
#include "tests/bench/load_pod.h"

#include <stdlib.h>

#include "base/prng.h"
#include "base/xalloc.h"
#include "tests/bench/load_pod_template.h"

enum { DEPLOYMENTS = 200, NODES = 500, LETTERS = sizeof POD_NAME_ALPHABET - 1 };
/* Inverses modulo LOAD_PODS_MAX, so that names look random and still identify their pod. */
enum { SCRAMBLE = 8868269, UNSCRAMBLE = 4542809 };
enum { CREATED_FIRST_S = 150000000 /* added to a template's 6 * 2^28, this is in October 2025 */ };

typedef struct {
    buf_t key_prefix, value;
    size_t *holes; /* offsets */
    size_t holes_n, holes_capacity;
} deployment_t;

struct load_pods {
    uint64_t seed;
    deployment_t deployments[DEPLOYMENTS];
};

static void find_holes(deployment_t *self)
{
    for (size_t i = 0; i + POD_HOLE_BYTES_MIN <= self->value.len; i++) {
        const uint8_t *at = self->value.data + i;
        if (*at >= POD_HOLE_NAME && *at < POD_HOLE_END &&
            memcmp(at, at + 1, POD_HOLE_BYTES_MIN - 1) == 0) {
            self->holes =
                xgrow(self->holes, &self->holes_capacity, self->holes_n + 1, sizeof *self->holes);
            self->holes[self->holes_n++] = i;
            i += pod_hole_bytes(*at) - 1;
        }
    }
}

load_pods_t *load_pods_new(uint64_t seed)
{
    load_pods_t *self = xcalloc(1, sizeof *self);
    prng_t prng = {seed};
    self->seed = prng_next(&prng);
    for (size_t i = 0; i < DEPLOYMENTS; i++) {
        deployment_t *deployment = &self->deployments[i];
        pod_template_write(prng_next(&prng), &deployment->key_prefix, &deployment->value);
        find_holes(deployment);
    }
    return self;
}

void load_pods_destroy(load_pods_t **self_p)
{
    load_pods_t *self = *self_p;
    *self_p = NULL;
    for (size_t i = 0; self && i < DEPLOYMENTS; i++) {
        buf_deinit(&self->deployments[i].key_prefix);
        buf_deinit(&self->deployments[i].value);
        free(self->deployments[i].holes);
    }
    free(self);
}

static void write_name_suffix(uint64_t number, char *out)
{
    uint64_t digits = number * SCRAMBLE % LOAD_PODS_MAX;
    for (size_t i = POD_NAME_SUFFIX_BYTES; i > 0; i--, digits /= LETTERS) {
        out[i - 1] = POD_NAME_ALPHABET[digits % LETTERS];
    }
}

uint64_t load_pod_number(slice_t key)
{
    if (key.len < POD_NAME_SUFFIX_BYTES) {
        return LOAD_PODS_MAX;
    }
    const char *alphabet = POD_NAME_ALPHABET;
    uint64_t digits = 0;
    for (size_t i = key.len - POD_NAME_SUFFIX_BYTES; i < key.len; i++) {
        const char *letter = memchr(alphabet, key.data[i], LETTERS);
        if (!letter) {
            return LOAD_PODS_MAX;
        }
        digits = digits * LETTERS + (uint64_t)(letter - alphabet);
    }
    return digits * UNSCRAMBLE % LOAD_PODS_MAX;
}

void load_pod_key(const load_pods_t *self, uint64_t number, buf_t *out)
{
    const buf_t *prefix = &self->deployments[number % DEPLOYMENTS].key_prefix;
    buf_clear(out);
    buf_append(out, prefix->data, prefix->len);
    write_name_suffix(number, (char *)buf_reserve(out, POD_NAME_SUFFIX_BYTES));
    buf_advance(out, POD_NAME_SUFFIX_BYTES);
}

size_t load_pod_size(const load_pods_t *self, uint64_t number)
{
    return self->deployments[number % DEPLOYMENTS].value.len;
}

/* Writes the last two bytes of an address as "1xx.1xx". */
static void write_address(uint64_t number, char *out)
{
    for (size_t i = 0; i < 2; i++, out += 4, number /= 100) {
        out[0] = '1';
        out[1] = (char)('0' + number / 10 % 10);
        out[2] = (char)('0' + number % 10);
    }
    out[-5] = '.';
}

static void write_time(uint64_t seconds, uint8_t *out)
{
    for (size_t i = 0; i < POD_HOLE_BYTES_MIN; i++, seconds >>= 7) {
        out[i] = (uint8_t)(seconds | 0x80);
    }
}

void load_pod_value(const load_pods_t *self, uint64_t number, uint64_t version, buf_t *out)
{
    const deployment_t *deployment = &self->deployments[number % DEPLOYMENTS];
    buf_clear(out);
    buf_append(out, deployment->value.data, deployment->value.len);
    uint64_t pod = prng_next(&(prng_t){self->seed + number});
    uint64_t created_s = CREATED_FIRST_S + pod % 1000000;
    for (size_t i = 0; i < deployment->holes_n; i++) {
        uint8_t *hole = out->data + deployment->holes[i];
        char *text = (char *)hole;
        size_t len = pod_hole_bytes(*hole);
        uint64_t random = pod + *hole; /* holes of one kind get the same text */
        switch ((pod_hole_kind_t)*hole) {
        case POD_HOLE_NAME: write_name_suffix(number, text); break;
        case POD_HOLE_TOKEN: pod_random_text(&random, POD_NAME_ALPHABET, text, len); break;
        case POD_HOLE_UID: pod_random_uid(&random, text); break;
        case POD_HOLE_POD_IP: write_address(number, text); break;
        case POD_HOLE_HOST_IP: write_address(pod % NODES, text); break;
        case POD_HOLE_CONTAINER_ID:
            random += i << 8;
            pod_random_text(&random, POD_HEX_ALPHABET, text, len);
            break;
        case POD_HOLE_CREATED: write_time(created_s, hole); break;
        case POD_HOLE_CHANGED: write_time(created_s + 60 * version + i % 7, hole); break;
        case POD_HOLE_END: break;
        }
    }
}
