/* calls: counts the system calls that a process makes on the files under one directory, and injects failures into them.
 *
 * calls.c defines the C library's functions in the test program, so that LevelDB and the product call these versions.
 * The state is kept in memory that is shared with the parent process, which checks the outcome.
 *
 * Syncs are recorded but not performed, so that calls_lose_unsynced can simulate a power failure. As on Linux, data
 * that a failed sync covered stays unsynced even if a later sync succeeds. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

typedef enum {
    CALLS_FAIL_ONE,       /* one call fails with its typical error, such as ENOSPC or EMFILE */
    CALLS_FAIL_ONE_EIO,   /* one call fails with EIO */
    CALLS_NO_DESCRIPTORS, /* from one call on, every open fails */
    CALLS_NO_SPACE,        /* from one call on, every create and write fails */
    CALLS_MODES
} calls_mode_t;

enum { CALLS_FILES_MAX = 1024 };

typedef struct {
    char path[200];
    uint64_t synced;
    bool lost; /* a sync of this file has failed */
} calls_file_t;

typedef struct {
    calls_mode_t mode;
    uint64_t at;         /* the number of the first call that fails, from 1 */
    char only[16];       /* count only calls of this function; "" = all */
    char file[16];       /* count only calls on files whose path contains this text; "" = all */
    bool is_slow;        /* creating a table and exiting take a while, so that LevelDB's thread overlaps with more */
    atomic_bool is_enabled;  /* calls are counted and can fail */
    atomic_uint_fast64_t count;
    atomic_uint_fast64_t injected; /* calls that failed */
    char first[300];             /* describes the first failed call */
    uint32_t file_count;
    calls_file_t files[CALLS_FILES_MAX];
} calls_t;

const char *calls_mode_name(calls_mode_t mode);
/* Starts intercepting calls in this process. `calls` is shared memory, zeroed except for the fault to inject. */
void calls_watch(calls_t *calls, const char *directory);
/* Exits without cleanup, like a crash, but not while a rename is only half recorded. */
void calls_exit(int status) __attribute__((noreturn));
/* Truncates each file to its synced size. Call it after the watched process has exited. */
void calls_lose_unsynced(const calls_t *calls);
