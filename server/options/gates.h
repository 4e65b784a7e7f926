/* gates: the value of --feature-gates, "A=true,B=false". Pure.
 * All gates of etcd 3.6 and 3.7 are accepted. Those that only tune etcd's internals have no effect here. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct {
    const char *name;
    const char *stage; /* ALPHA, BETA */
    bool initial;
    const char *no_effect; /* why changing it does nothing; NULL = it is implemented */
} gate_t;

/* Returns all gates, sorted by name. */
const gate_t *gates_all(size_t *count);

/* Returns NULL if the text is well-formed and every gate is known, or else an error that the caller frees. */
char *gates_check(const char *text) __attribute__((warn_unused_result));

/* Returns the text that means the same as the flag given twice, where `first` has passed gates_check. The caller frees
 * it. */
char *gates_join(const char *first, const char *second) __attribute__((warn_unused_result));

/* The following texts must have passed gates_check. */
/* Returns the enabled gates: a bit for each, in the order of gates_all. */
uint32_t gates_values(const char *text);
/* Returns whether the text sets the gate either way, by its name or through AllAlpha or AllBeta. */
bool gates_sets(const char *text, const char *name);

bool gates_has(uint32_t values, const char *name);
/* Returns why these gates cannot be combined, or NULL. */
const char *gates_conflict(uint32_t values);
/* Returns the warning for the gate at this index of gates_all, or NULL if it needs none. The caller frees it. */
char *gates_warning(uint32_t values, size_t index) __attribute__((warn_unused_result));
