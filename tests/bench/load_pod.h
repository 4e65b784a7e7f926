/* load_pod: keys and values that look like the pods that a Kubernetes API server stores. Pure.
 *
 * A value is a valid v1.Pod of about 20 KB in Kubernetes' storage encoding. It is a function of the seed, the pod's
 * number and the key's version, so a reader can check any value without knowing what was written. */
#pragma once

#include "base/buf.h"

#define LOAD_POD_PREFIX "/registry/pods/"
#define LOAD_POD_END    "/registry/pods0"
enum { LOAD_PODS_MAX = 27 * 27 * 27 * 27 * 27 /* a name ends with five of 27 characters */ };

typedef struct load_pods load_pods_t;

load_pods_t *load_pods_new(uint64_t seed);
void load_pods_destroy(load_pods_t **self_p);

/* Both functions replace the content of `out`. All versions of a pod have the same size. */
void load_pod_key(const load_pods_t *self, uint64_t number, buf_t *out);
void load_pod_value(const load_pods_t *self, uint64_t number, uint64_t version, buf_t *out);
size_t load_pod_size(const load_pods_t *self, uint64_t number);
/* The inverse of load_pod_key. Returns LOAD_PODS_MAX if the key does not end as a pod's name does. */
uint64_t load_pod_number(slice_t key);
