/* damage_restart: re-executes quorald when a running member with --join finds that its data is damaged. This stops all
 * actors at once, and lets the startup code replace the member (server/storage/replacement_shell.h), with or without a
 * service manager. The finding travels in an environment variable, so the failing process writes no file.
 * One instance per process. */
#pragma once

#include "messages/damage.h"

/* Saves what the next process must inherit. Call it on the main thread before any other function, once the signal mask
 * is set. `argv` must live as long as the process. */
void damage_restart_init(char **argv);
/* Returns what the previous process found, and sets *data_dir to the --data-dir that it used. */
damage_t damage_restart_finding(const char **data_dir);

/* damage_restart does nothing unless it is called between these two. The data directory must be locked. */
void damage_restart_enable(const char *data_dir);
void damage_restart_disable(void);

/* Returns only if restarts are disabled or exec fails. Any thread may call it, even in a signal handler. With
 * DAMAGE_NONE, the next process starts as usual. */
void damage_restart(damage_t damage);
/* Blocks while another thread is restarting the process. It returns only if there is none, or if exec fails. */
void damage_restart_await(void);
/* Like damage_restart, but only if the absolute path `file` is in the data directory. */
void damage_restart_for_file(const char *file);
