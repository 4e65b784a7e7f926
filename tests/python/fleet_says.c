/* What messages/fleet.c makes of changes, for test_fleet.py, which tells the Python client the same.
 *
 * Lines, with tabs between the words: "put NAME CREATED REVISION TIME VALUE", "delete NAME REVISION CAUSE TTL TIME",
 * "settle TIME"; "past NAME CREATED CHANGED REVISION CAUSE TTL TIME VALUE", then "recall REVISION NOW". Answers each
 * with a line. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "messages/fleet.h"

enum { WORDS = 9, PAST_MAX = 256 };

typedef struct {
    fleet_t *fleet;
    fleet_past_t past[PAST_MAX];
    char *lines[PAST_MAX];
    size_t past_n;
} teller_t;

static int64_t number(const char *word)
{
    return strtoll(word, NULL, 10);
}

static slice_t text(const char *word)
{
    return slice(word, strlen(word));
}

static void remember(teller_t *self, char *line, char *const *words)
{
    self->lines[self->past_n] = line;
    self->past[self->past_n++] =
        (fleet_past_t){.name = text(words[1]),
                       .kv = {.value = text(words[8]),
                              .create_revision = number(words[2]),
                              .mod_revision = number(words[3])},
                       .revision = number(words[4]),
                       .removal = {(removal_cause_t)number(words[5]), number(words[6])},
                       .time_ms = (uint64_t)number(words[7])};
}

static void recall(teller_t *self, char *const *words)
{
    fleet_recall(self->fleet, self->past, self->past_n, number(words[1]),
                 (uint64_t)number(words[2]));
    while (self->past_n > 0) {
        free(self->lines[--self->past_n]);
    }
}

/* Whether the line is still needed. */
static bool carry_out(teller_t *self, char *line, char *const *words)
{
    if (strcmp(words[0], "put") == 0) {
        native_kv_t kv = {.value = text(words[5]),
                          .create_revision = number(words[2]),
                          .mod_revision = number(words[3])};
        fleet_put(self->fleet, text(words[1]), &kv, (uint64_t)number(words[4]));
    } else if (strcmp(words[0], "delete") == 0) {
        removal_t removal = {(removal_cause_t)number(words[3]), number(words[4])};
        fleet_delete(self->fleet, text(words[1]), number(words[2]), removal,
                     (uint64_t)number(words[5]));
    } else if (strcmp(words[0], "settle") == 0) {
        fleet_settle(self->fleet, (uint64_t)number(words[1]));
    } else if (strcmp(words[0], "past") == 0) {
        remember(self, line, words);
        return true;
    } else {
        recall(self, words);
    }
    return false;
}

static void tell(const teller_t *self)
{
    static const char *const events[] = {"added", "changed", "removed"};
    fleet_change_t change;
    while (fleet_take_change(self->fleet, &change)) {
        const fleet_instance_t *instance = shared_object(change.instance);
        printf("%s %s %s %s %" PRIu64 "; ", events[change.event], instance->name,
               fleet_state_name(instance->state), fleet_reason_name(change.reason), change.time_ms);
        shared_unref(&change.instance);
    }
    for (size_t i = 0; i < fleet_size(self->fleet); i++) {
        const fleet_instance_t *instance = fleet_at(self->fleet, i);
        printf("| %s %s %s %u %zu %" PRId64 " %" PRIu64, instance->name, instance->value.address,
               fleet_state_name(instance->state), instance->value.weight,
               instance->value.metadata_n, instance->revision, instance->until_ms);
    }
    printf("\n");
    fflush(stdout);
}

int main(void)
{
    static teller_t teller;
    teller.fleet = fleet_new();
    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, stdin) > 0) {
        line[strcspn(line, "\n")] = '\0';
        char *words[WORDS] = {"", "", "", "", "", "", "", "", ""};
        char *rest = line;
        for (size_t i = 0; i < WORDS && rest; i++) {
            words[i] = strsep(&rest, "\t");
        }
        if (carry_out(&teller, line, words)) {
            line = NULL;
            capacity = 0;
        }
        tell(&teller);
    }
    free(line);
    fleet_destroy(&teller.fleet);
    return 0;
}
