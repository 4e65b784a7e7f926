/* service_shards: implements `service run --shards`. The program learns of its shards through files and a signal, and
 * reports released shards in another file. Uses files and signals; one owner, plus libquoral's callbacks.
 *
 *     $QUORAL_SHARDS           one "SHARD TOKEN" line for each shard that the program owns
 *     $QUORAL_SHARDS.release   the same, for shards that it must finish and release
 *     $QUORAL_SHARDS.done      the program appends the lines of the shards that it has released */
#pragma once

#include <sys/types.h>

#include "cli/cli.h"
#include "client/quoral.h"

typedef struct service_shards service_shards_t;

extern const flag_def_t service_shards_flags[];
/* Reads the flags and creates the files. Call it before starting threads, because it sets QUORAL_SHARDS. *self_p stays
 * NULL without --shards; otherwise the caller destroys it, even after an error. Returns 0 or an exit code. */
int service_shards_new(cli_t *cli, service_shards_t **self_p) __attribute__((warn_unused_result));
/* Starts claiming shards for `service`. Returns 0 or an exit code. */
int service_shards_join(service_shards_t *self, quoral_service_t *service)
    __attribute__((warn_unused_result));
/* Reads the program's releases and rewrites the files. Returns a signal that the caller must send to the program, or 0.
 * `program` is 0 if it is not running. */
int service_shards_turn(service_shards_t *self, pid_t program) __attribute__((warn_unused_result));
/* Returns how long the caller may sleep, at most `otherwise_ms`. */
int64_t service_shards_wait_ms(service_shards_t *self, int64_t otherwise_ms);
/* Returns whether the program owns no shards. */
bool service_shards_are_gone(service_shards_t *self);
/* Releases all shards immediately and removes the files. Call it after the program has exited. Accepts NULL. */
void service_shards_destroy(service_shards_t **self_p);
