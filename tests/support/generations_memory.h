/* generations_memory: generations as maps in memory (kv_memory.c), for the simulator and the rigs. */
#pragma once

#include "store/data_dir/generations.h"

/* The first generation is there and empty. The stores belong to it and outlive every handle on them, like
 * a disk does. */
generations_t *generations_memory_new(void);
/* Is it there? For tests of what is removed when. */
bool generations_memory_has(const generations_t *self, uint64_t generation);
/* Was it set aside when it was to be removed? Starts from then on leave it there. */
bool generations_memory_is_kept(const generations_t *self, uint64_t generation);
/* The free space that generations_space reports from now on, with the reserve of a large disk. At first unlimited. */
void generations_memory_limit(generations_t *self, uint64_t free_bytes);
/* The next `count` flushes of each store that is there, to be sealed or for another reason, say KV_LATER. */
void generations_memory_put_off(generations_t *self, uint32_t count);
/* Simulated crash, when nobody holds a store any more: which one is in force stays; each store falls back as
 * in kv_memory_crash, so a sealed one keeps what it had then. */
void generations_memory_crash(generations_t *self, uint64_t pick);
