/* member_config: what the tools need to know of the configuration of this machine's member. It comes from the file in
 * QUORAL_CONFIG_FILE, the environment, or the package's file. Reads that file. */
#pragma once

#include <stdbool.h>

typedef struct {
    /* The member has --secret, or may have: its file cannot be parsed. */
    bool has_secret;
    /* Both are NULL if there is a flaw. */
    char *data_dir, *wal_dir;
    /* Borrowed texts: where the directories come from, and why they are unknown, or NULL. */
    const char *source, *flaw;
} member_config_t;

void member_config_init(member_config_t *self, char *const *env);
void member_config_deinit(member_config_t *self);
