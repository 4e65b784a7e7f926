/* members_yaml: the members of a cluster as a command line names them, and the configuration files that they begin
 * with. Pure. */
#pragma once

#include "base/buf.h"

/* Certificates of members are for this name, too: clients of the same authority have none, and are no members. */
#define MEMBERS_YAML_HOST "member.quoral"
/* The list of allowed CURVE keys. It is a file, so that scp without -r and Kubernetes secrets can carry it. */
#define MEMBERS_YAML_KEY_LIST "native-clients.keys"

typedef struct {
    char *name;
    char *hosts; /* names and addresses, with commas; others are told the first one */
} named_member_t;

typedef struct {
    named_member_t *items;
    size_t count;
} members_yaml_t; /* zero-initialised is empty */

/* "m1=10.0.0.1,db1.example"; "m1" alone is reached by that name. NULL, or what is wrong, yours. */
char *members_yaml_read(members_yaml_t *self, char *const *words, size_t count)
    __attribute__((warn_unused_result));
void members_yaml_deinit(members_yaml_t *self);

/* Whether they can have such files: each is on a machine of its own. NULL, or why not, yours. */
char *members_yaml_check(const members_yaml_t *self) __attribute__((warn_unused_result));
/* The file /etc/quoral/quorald.yaml of one of them. */
void members_yaml_print(const members_yaml_t *self, size_t index, buf_t *out);
