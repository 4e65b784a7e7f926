#include "client/native/connection/client_dial.h"

#include <stdlib.h>

#include "base/containers/hash.h"
#include "base/xalloc.h"

typedef struct {
    uint64_t rank;
    client_dial_route_t route;
} ranked_route_t;

static int compare_ranks(const void *left, const void *right)
{
    const ranked_route_t *a = left;
    const ranked_route_t *b = right;
    return (a->rank > b->rank) - (a->rank < b->rank);
}

static uint64_t rank_of(struct sockaddr_in6 address, uint64_t seed)
{
    address.sin6_port = 0;
    return hash_u64(seed ^ hash_slice_stable(slice(&address, sizeof address)));
}

static bool is_same_host(struct sockaddr_in6 a, struct sockaddr_in6 b)
{
    a.sin6_port = b.sin6_port = 0;
    return slice_equal(slice(&a, sizeof a), slice(&b, sizeof b));
}

void client_dial_shuffle(client_dial_route_t *routes, size_t n, client_dial_order_t order)
{
    if (n == 0) {
        return;
    }
    ranked_route_t *ranked = xcalloc(n, sizeof *ranked);
    size_t ranked_n = 0;
    size_t others_at = n;
    for (size_t i = n; i-- > 0;) {
        if (is_same_host(routes[i].source, routes[0].source)) {
            ranked[ranked_n++] =
                (ranked_route_t){rank_of(routes[i].address, order.seed), routes[i]};
        } else {
            routes[--others_at] = routes[i];
        }
    }
    qsort(ranked, ranked_n, sizeof *ranked, compare_ranks);
    for (size_t i = 0; i < ranked_n; i++) {
        routes[i] = ranked[(order.first + i) % ranked_n].route;
    }
    free(ranked);
}
