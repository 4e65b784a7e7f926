/* Programs that register an instance of a service. All processes of one program use the same key, so a new one meets
 * the key of its predecessor. The rules for leases are in sim_sickness.c, and the end of every run demands that the
 * instances of dead programs disappear. Rule:
 *
 *   name-kept  A draining instance never replaces the key of another process. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/sim_programs.h"

bool services_is_present(const program_t *program)
{
    return program->registration && client_registration_state(program->registration) == CLIENT_REGISTRATION_PRESENT;
}

static void check_writer(programs_t *self, unsigned index, slice_t kv)
{
    const char *address = memmem(kv.data, kv.len, "\"life", 5);
    unsigned life = address ? (unsigned)strtoul(address + 5, NULL, 10) : 0;
    if (memmem(kv.data, kv.len, "draining", 8) && self->listed_leases[index] &&
        life != self->listed_lives[index]) {
        programs_fail(self, "name-kept", "process %u of p%u drains under the name of process %u",
                      life, index, self->listed_lives[index]);
    }
    self->listed_lives[index] = life;
}

void services_on_change(programs_t *self, const event_t *event, const change_t *change)
{
    const program_t *program = &self->items[event->key.data[strlen(SERVICE_PREFIX)] - '0'];
    if (!change->is_delete) {
        check_writer(self, program->index, bytes_slice(event->kv));
    }
    sim_trace(self->sim, "the instance of p%u is %s", program->index, change->is_delete ? "deleted" : "written");
    self->listed_leases[program->index] = change->lease;
    self->sim->counts[COUNT_REGISTRATIONS] += change->version == 1;
    if (change->is_delete) {
        sickness_on_expiry(program, "instance");
    }
}

void services_stop(program_t *program)
{
    if (program->registration) {
        client_registration_destroy(&program->registration, program->session, programs_now_us(program->sim));
    }
}

static void change_registration(program_t *program)
{
    sim_t *sim = program->sim;
    uint64_t now_us = programs_now_us(sim);
    char text[64];
    program->change_us = now_us + sim_below(sim, 8ULL * US_PER_S);
    if (!program->registration) {
        (void)snprintf(text, sizeof text, SERVICE_PREFIX "%u", program->index);
        program->registration =
            client_registration_new(&(client_registration_cfg_t){.key = slice_str(text), .ttl_s = PROGRAM_TTL_S});
    } else if (sim->healed) {
        return;
    } else if (sim_chance(sim, 200)) {
        client_registration_leave(program->registration, now_us);
        return;
    }
    (void)snprintf(text, sizeof text, "{\"address\":\"life%u\",\"weight\":%u}", program->life,
                   (unsigned)sim_below(sim, 100));
    client_registration_set(program->registration, slice_str(text));
    if (!sim->healed && sim_chance(sim, 200)) {
        (void)snprintf(text, sizeof text, "{\"address\":\"life%u\",\"state\":\"draining\"}",
                       program->life);
        client_registration_drain(program->registration, slice_str(text), US_PER_S, now_us);
    }
}

uint64_t services_turn(program_t *program)
{
    uint64_t now_us = programs_now_us(program->sim);
    if (!program->habits.registers) {
        return DEADLINE_NONE;
    }
    if (program->registration && client_registration_state(program->registration) == CLIENT_REGISTRATION_LEFT) {
        services_stop(program);
    }
    if (!program->registration || now_us >= program->change_us) {
        change_registration(program);
    }
    client_registration_step(program->registration, program->session, now_us);
    return earlier(program->change_us, client_registration_deadline(program->registration, now_us));
}
