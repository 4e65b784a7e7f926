/* Joins responses that a member sends in parts. The client reads each part at once, a little later, or so late that the
 * member has moved the response to a newer view. */
#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "tests/sim/sim.h"

enum { SHORT_DELAY_US = 2000, LONG_DELAY_US = 6500000 };

struct sim_parts {
    sim_parts_t *next;
    uint64_t call;
    size_t len;
    buf_t bytes;
    uint64_t reads_from_us;
};

static sim_parts_t **find(member_t *member, uint64_t call)
{
    sim_parts_t **link = &member->parts;
    while (*link && (*link)->call != call) {
        link = &(*link)->next;
    }
    return link;
}

static void drop(sim_parts_t **link)
{
    sim_parts_t *parts = *link;
    *link = parts->next;
    buf_deinit(&parts->bytes);
    free(parts);
}

bool parts_on_begin(void *context, uint64_t call, size_t len)
{
    member_t *member = context;
    sim_t *sim = member->sim;
    assert(!*find(member, call));
    sim_parts_t *parts = xmalloc(sizeof *parts);
    uint64_t delay_us = sim_chance(sim, 10)    ? LONG_DELAY_US
                        : sim_chance(sim, 300) ? sim_below(sim, SHORT_DELAY_US)
                                               : 0;
    *parts = (sim_parts_t){
        .next = member->parts, .call = call, .len = len, .reads_from_us = sim->now_us + delay_us};
    member->parts = parts;
    return true;
}

void parts_on_part(void *context, uint64_t call, bytes_t **part_p)
{
    member_t *member = context;
    sim_t *sim = member->sim;
    sim_parts_t **link = find(member, call);
    sim_parts_t *parts = *link;
    slice_t part = bytes_slice(*part_p);
    if (!parts || part.len > parts->len - parts->bytes.len) {
        sim_fail(sim, "m%u sends more than it has announced", member->slot);
    }
    buf_append(&parts->bytes, part.data, part.len);
    if (parts->bytes.len == parts->len) {
        sim->counts[COUNT_RESPONSES_IN_PARTS]++;
        clients_on_message(sim->clients, member, call, buf_slice(&parts->bytes));
        drop(link);
    } else if (parts->reads_from_us <= sim->now_us) {
        member_consumed(member, call, part.len);
    } else if (parts->bytes.len == part.len) {
        sim_schedule_at(
            sim, parts->reads_from_us,
            (occurrence_t){.kind = EVENT_READER, .slot = member->slot, .life = member->life, .a = call});
    }
    bytes_unref(part_p);
}

void parts_read(member_t *member, uint64_t call)
{
    const sim_parts_t *parts = *find(member, call);
    if (parts) {
        api_call_sent(member_api(member, call), call, parts->bytes.len);
        member_poke_gateway(member, call);
    }
}

void parts_on_end(member_t *member, uint64_t call, grpc_code_t code)
{
    sim_parts_t **link = find(member, call);
    if (*link && code == GRPC_OK) {
        sim_fail(member->sim, "m%u sends less than it has announced", member->slot);
    }
    if (*link) {
        drop(link);
    }
}

void parts_forget(member_t *member)
{
    while (member->parts) {
        drop(&member->parts);
    }
}
