/* members_yaml: parses the members given to `quoralutl certificates`, and generates their configuration files. Pure. */
#pragma once

#include "base/buf.h"

/* The list of allowed CURVE keys. It is a file, so that scp without -r and Kubernetes secrets can carry it. */
#define MEMBERS_YAML_KEY_LIST "native-clients.keys"

typedef struct {
    char *name;
    char *hosts; /* comma-separated names and addresses; the first is advertised */
} named_member_t;

typedef struct {
    named_member_t *items;
    size_t count;
} members_yaml_t; /* zero-initialised is empty */

/* Parses arguments such as "m1=10.0.0.1,db1.example". Without "=", the name is also the host. Returns NULL, or an error
 * that the caller frees. */
char *members_yaml_read(members_yaml_t *self, char *const *words, size_t count)
    __attribute__((warn_unused_result));
void members_yaml_deinit(members_yaml_t *self);

/* Checks that each member has its own address, as the generated files assume. Returns NULL, or an error that the caller
 * frees. */
char *members_yaml_check(const members_yaml_t *self) __attribute__((warn_unused_result));
/* Appends the /etc/quoral/quorald.yaml of member `index` to `out`. */
void members_yaml_print(const members_yaml_t *self, size_t index, buf_t *out);
