/* rows: the buckets of etcd's database. Pure. */
#pragma once

#include "store/mvcc/format/etcd_key.h"

/* The bucket names, in the order in which they must be written. ETCD_KEY comes between ETCD_CLUSTER and ETCD_LEASE. */
#define ETCD_ALARM           "alarm"
#define ETCD_AUTH            "auth"
#define ETCD_AUTH_ROLES      "authRoles"
#define ETCD_AUTH_USERS      "authUsers"
#define ETCD_CLUSTER         "cluster"
#define ETCD_LEASE           "lease"
#define ETCD_MEMBERS         "members"
#define ETCD_MEMBERS_REMOVED "members_removed"
#define ETCD_META            "meta"
/* Quoral's own buckets, which etcd ignores (docs/internals/backups.md). */
#define QUORAL_BUCKET  "quoral"
#define QUORAL_DETAILS "quoral_details"
