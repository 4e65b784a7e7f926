/* process_list: finds the live descendants of this process in /proc. */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

typedef struct {
    pid_t pid, parent, session;
    long long start_ticks; /* distinguishes processes that had the same pid */
} process_entry_t;

/* Zeroed is empty. The owner frees `items`. */
typedef struct {
    process_entry_t *items;
    size_t n, capacity;
} process_list_t;

void process_list_add(process_list_t *list, process_entry_t process);
bool process_list_contains(const process_list_t *list, process_entry_t process);
/* Returns false if /proc is missing, or is from another PID namespace, whose numbers would name unrelated processes. No
 * descendants are found then. */
bool process_list_is_available(void);
/* Lists parents before their children. Omits the `excluded` processes and their descendants. */
process_list_t process_list_descendants(const process_list_t *excluded);
