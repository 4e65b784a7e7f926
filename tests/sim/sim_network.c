/* Frames between members. In order and complete like TCP when all is well; each fault on its own. */
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim.h"

typedef struct {
    uint64_t id;
    unsigned address;
} sim_link_t;

typedef struct {
    sim_link_t *items;
    size_t count, capacity;
} sim_links_t;

struct network {
    sim_t *sim;
    sim_links_t links[SIM_MEMBERS_MAX];
    uint64_t delay_us;
    uint32_t loss, duplicate, reorder;                  /* permille */
    bool cut[SIM_MEMBERS_MAX][SIM_MEMBERS_MAX];         /* from, to */
    uint64_t last_us[SIM_MEMBERS_MAX][SIM_MEMBERS_MAX]; /* last arrival scheduled */
    struct {
        uint64_t until_us, by_us;
    } late[SIM_MEMBERS_MAX][SIM_MEMBERS_MAX]; /* what is sent until then comes so much later */
};

network_t *network_new(sim_t *sim)
{
    network_t *self = xcalloc(1, sizeof *self);
    self->sim = sim;
    network_heal(self);
    self->loss = sim->options.loss_permille;
    self->duplicate = sim->options.duplicate_permille;
    self->reorder = sim->options.reorder_permille;
    return self;
}

void network_destroy(network_t **self_p)
{
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        free((*self_p)->links[i].items);
    }
    free(*self_p);
    *self_p = NULL;
}

unsigned network_address(slice_t url)
{
    unsigned address = 0;
    for (size_t i = strlen("http://h"); i < url.len && url.data[i] != ':'; i++) {
        address = address * 10 + (unsigned)(url.data[i] - '0');
    }
    return address;
}

static sim_link_t *find_link(const sim_links_t *links, uint64_t id)
{
    for (size_t i = 0; i < links->count; i++) {
        if (links->items[i].id == id) {
            return &links->items[i];
        }
    }
    return NULL;
}

void network_link(network_t *self, uint32_t from, uint64_t id, slice_t urls)
{
    sim_links_t *links = &self->links[from];
    sim_link_t *old = find_link(links, id);
    if (old) {
        *old = links->items[--links->count];
    }
    if (urls.len > 0) {
        links->items = xgrow(links->items, &links->capacity, links->count + 1, sizeof *old);
        links->items[links->count++] = (sim_link_t){.id = id, .address = network_address(urls)};
    }
}

uint32_t network_route(const network_t *self, uint32_t from, uint64_t id)
{
    const sim_link_t *link = find_link(&self->links[from], id);
    if (link && self->sim->join) {
        return machine_at(self->sim->join, from, link->address);
    }
    return link && self->sim->members[link->address].exists ? link->address : SIM_MEMBERS_MAX;
}

size_t network_links_to(const network_t *self, uint32_t from, uint32_t to, uint64_t *ids,
                        size_t max)
{
    size_t count = 0;
    for (size_t i = 0; i < self->links[from].count && count < max; i++) {
        ids[count] = self->links[from].items[i].id;
        count += network_route(self, from, ids[count]) == to;
    }
    return count;
}

static void arrive(network_t *self, uint32_t from, occurrence_t arrival)
{
    sim_t *sim = self->sim;
    uint32_t to = arrival.slot;
    uint64_t at_us = sim->now_us + 50 + sim_below(sim, self->delay_us);
    if (self->late[from][to].until_us > sim->now_us) {
        sim->counts[COUNT_FRAMES_REORDERED]++;
        at_us += self->late[from][to].by_us;
    } else if (sim_chance(sim, self->reorder)) {
        sim->counts[COUNT_FRAMES_REORDERED]++;
        at_us += sim_below(sim, 20 * self->delay_us);
    } else {
        uint64_t *last_us = &self->last_us[from][to];
        at_us = at_us > *last_us ? at_us : *last_us;
        *last_us = at_us;
    }
    /* life 0: a restarted process gets what was on its way to the one before */
    arrival.p = bytes_ref(arrival.p);
    sim_schedule_at(sim, at_us, arrival);
}

bool network_send(network_t *self, uint32_t from, uint64_t to_id, bytes_t **frame_p)
{
    return network_deliver(self, from,
                           (occurrence_t){.kind = EVENT_FRAME,
                                          .slot = network_route(self, from, to_id),
                                          .a = from,
                                          .p = bytes_take(frame_p)});
}

bool network_deliver(network_t *self, uint32_t from, occurrence_t arrival)
{
    sim_t *sim = self->sim;
    bytes_t *frame = arrival.p;
    sim->counts[COUNT_FRAMES]++;
    bool is_lost = arrival.slot == SIM_MEMBERS_MAX || self->cut[from][arrival.slot] ||
                   sim_chance(sim, self->loss);
    if (is_lost) {
        sim->counts[COUNT_FRAMES_LOST]++;
    } else {
        arrive(self, from, arrival);
        if (sim_chance(sim, self->duplicate)) {
            sim->counts[COUNT_FRAMES_DUPLICATED]++;
            arrive(self, from, arrival);
        }
    }
    bytes_unref(&frame);
    return !is_lost;
}

/* May overtake what the member has said before, or come several times, since attempts to connect again fail, too. */
void network_close(network_t *self, uint32_t slot)
{
    enum { TIMES = 3, AGAIN_US = 300000 };
    sim_t *sim = self->sim;
    if (!sim->options.ends_are_seen) {
        return;
    }
    for (uint32_t other = 0; other < SIM_MEMBERS_MAX; other++) {
        bool apart = self->cut[slot][other] || self->cut[other][slot];
        if (other == slot || !sim->members[other].up || apart || sim_chance(sim, 250)) {
            continue;
        }
        sim->counts[COUNT_CONNECTIONS_CLOSED]++;
        uint64_t delay_us = sim_below(sim, self->delay_us);
        for (uint64_t times = 1 + sim_below(sim, TIMES); times > 0; times--) {
            sim_schedule(sim, delay_us,
                         (occurrence_t){.kind = EVENT_CLOSED, .slot = other, .a = slot});
            delay_us += sim_below(sim, AGAIN_US);
        }
    }
}

void network_cut(network_t *self, uint32_t from, uint32_t to, bool cut)
{
    self->cut[from][to] = cut;
}

void network_hold(network_t *self, uint32_t from, uint32_t to, uint64_t window_us, uint64_t by_us)
{
    self->late[from][to].until_us = self->sim->now_us + window_us;
    self->late[from][to].by_us = by_us;
}

void network_shape(network_t *self, uint64_t delay_us, uint32_t loss, uint32_t duplicate,
                   uint32_t reorder)
{
    self->delay_us = delay_us ? delay_us : 1;
    self->loss = loss;
    self->duplicate = duplicate;
    self->reorder = reorder;
}

void network_heal(network_t *self)
{
    for (size_t i = 0; i < SIM_MEMBERS_MAX; i++) {
        for (size_t j = 0; j < SIM_MEMBERS_MAX; j++) {
            self->cut[i][j] = false;
        }
    }
    network_shape(self, 500, 0, 0, 0);
}
