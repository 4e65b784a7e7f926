/* errors: what a client can be told, with etcd's codes and texts. Pure.
 * Clients map errors by their text, so the texts are part of the interface.
 * Members send each other the text too, and read one that they do not know as UNHEALTHY. */
#pragma once

typedef enum {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_OUT_OF_RANGE = 11,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_DATA_LOSS = 15,
    GRPC_UNAUTHENTICATED = 16
} grpc_code_t;

/* clang-format off */
#define API_ERRORS(X) \
    X(NONE,                 GRPC_OK,                  "") \
    X(EMPTY_KEY,            GRPC_INVALID_ARGUMENT,    "etcdserver: key is not provided") \
    X(KEY_NOT_FOUND,        GRPC_INVALID_ARGUMENT,    "etcdserver: key not found") \
    X(VALUE_PROVIDED,       GRPC_INVALID_ARGUMENT,    "etcdserver: value is provided") \
    X(LEASE_PROVIDED,       GRPC_INVALID_ARGUMENT,    "etcdserver: lease is provided") \
    X(TOO_MANY_OPS,         GRPC_INVALID_ARGUMENT,    "etcdserver: too many operations in txn request") \
    X(DUPLICATE_KEY,        GRPC_INVALID_ARGUMENT,    "etcdserver: duplicate key given in txn request") \
    X(INVALID_CLIENT_API_VERSION, GRPC_INVALID_ARGUMENT, "etcdserver: invalid client api version") \
    X(INVALID_SORT_OPTION,  GRPC_INVALID_ARGUMENT,    "etcdserver: invalid sort option") \
    X(COMPACTED,            GRPC_OUT_OF_RANGE,        "etcdserver: mvcc: required revision has been compacted") \
    X(FUTURE_REVISION,      GRPC_OUT_OF_RANGE,        "etcdserver: mvcc: required revision is a future revision") \
    X(NO_SPACE,             GRPC_RESOURCE_EXHAUSTED,  "etcdserver: mvcc: database space exceeded") \
    X(LEASE_NOT_FOUND,      GRPC_NOT_FOUND,           "etcdserver: requested lease not found") \
    X(LEASE_EXISTS,         GRPC_FAILED_PRECONDITION, "etcdserver: lease already exists") \
    X(LEASE_TTL_TOO_LARGE,  GRPC_OUT_OF_RANGE,        "etcdserver: too large lease TTL") \
    X(WATCH_CANCELED,       GRPC_CANCELLED,           "etcdserver: watch canceled") \
    X(MEMBER_EXISTS,        GRPC_FAILED_PRECONDITION, "etcdserver: member ID already exist") \
    X(PEER_URL_EXISTS,      GRPC_FAILED_PRECONDITION, "etcdserver: Peer URLs already exists") \
    X(MEMBER_NOT_ENOUGH_STARTED, GRPC_UNKNOWN, \
      "etcdserver: re-configuration failed due to not enough started members") \
    X(MEMBER_BAD_URLS,      GRPC_INVALID_ARGUMENT,    "etcdserver: given member URLs are invalid") \
    X(MEMBER_NOT_FOUND,     GRPC_NOT_FOUND,           "etcdserver: member not found") \
    X(MEMBER_NOT_LEARNER,   GRPC_FAILED_PRECONDITION, "etcdserver: can only promote a learner member") \
    X(LEARNER_NOT_READY,    GRPC_FAILED_PRECONDITION, \
      "etcdserver: can only promote a learner member which is in sync with leader") \
    X(TOO_MANY_LEARNERS,    GRPC_FAILED_PRECONDITION, "etcdserver: too many learner members in cluster") \
    X(CLUSTER_ID_MISMATCH,  GRPC_FAILED_PRECONDITION, "etcdserver: cluster ID mismatch") \
    X(REQUEST_TOO_LARGE,    GRPC_INVALID_ARGUMENT,    "etcdserver: request is too large") \
    X(TOO_MANY_REQUESTS,    GRPC_UNKNOWN,             "etcdserver: too many requests") \
    X(ROOT_USER_NOT_EXIST,  GRPC_FAILED_PRECONDITION, "etcdserver: root user does not exist") \
    X(ROOT_ROLE_NOT_EXIST,  GRPC_FAILED_PRECONDITION, "etcdserver: root user does not have root role") \
    X(USER_EXISTS,          GRPC_FAILED_PRECONDITION, "etcdserver: user name already exists") \
    X(USER_EMPTY,           GRPC_INVALID_ARGUMENT,    "etcdserver: user name is empty") \
    X(USER_NOT_FOUND,       GRPC_FAILED_PRECONDITION, "etcdserver: user name not found") \
    X(ROLE_EXISTS,          GRPC_FAILED_PRECONDITION, "etcdserver: role name already exists") \
    X(ROLE_NOT_FOUND,       GRPC_FAILED_PRECONDITION, "etcdserver: role name not found") \
    X(ROLE_EMPTY,           GRPC_INVALID_ARGUMENT,    "etcdserver: role name is empty") \
    X(AUTH_FAILED,          GRPC_INVALID_ARGUMENT, \
      "etcdserver: authentication failed, invalid user ID or password") \
    X(NO_PASSWORD_USER,     GRPC_UNKNOWN, \
      "auth: authentication failed, password was given for no password user") \
    X(PERMISSION_NOT_GIVEN, GRPC_INVALID_ARGUMENT,    "etcdserver: permission not given") \
    X(PERMISSION_DENIED,    GRPC_PERMISSION_DENIED,   "etcdserver: permission denied") \
    X(ROLE_NOT_GRANTED,     GRPC_FAILED_PRECONDITION, "etcdserver: role is not granted to the user") \
    X(PERMISSION_NOT_GRANTED, GRPC_FAILED_PRECONDITION, \
      "etcdserver: permission is not granted to the role") \
    X(AUTH_NOT_ENABLED,     GRPC_FAILED_PRECONDITION, "etcdserver: authentication is not enabled") \
    X(INVALID_AUTH_TOKEN,   GRPC_UNAUTHENTICATED,     "etcdserver: invalid auth token") \
    X(INVALID_AUTH_MGMT,    GRPC_INVALID_ARGUMENT,    "etcdserver: invalid auth management") \
    X(AUTH_OLD_REVISION,    GRPC_INVALID_ARGUMENT,    "etcdserver: revision of auth store is old") \
    X(NO_LEADER,            GRPC_UNAVAILABLE,         "etcdserver: no leader") \
    X(NOT_LEADER,           GRPC_FAILED_PRECONDITION, "etcdserver: not leader") \
    X(LEADER_CHANGED,       GRPC_UNAVAILABLE,         "etcdserver: leader changed") \
    X(NOT_CAPABLE,          GRPC_FAILED_PRECONDITION, "etcdserver: not capable") \
    X(STOPPED,              GRPC_UNAVAILABLE,         "etcdserver: server stopped") \
    X(TIMEOUT,              GRPC_UNAVAILABLE,         "etcdserver: request timed out") \
    X(TIMEOUT_LEADER_FAIL,  GRPC_UNAVAILABLE, \
      "etcdserver: request timed out, possibly due to previous leader failure") \
    X(TIMEOUT_CONNECTION_LOST, GRPC_UNAVAILABLE, \
      "etcdserver: request timed out, possibly due to connection lost") \
    X(TIMEOUT_APPLIED,      GRPC_UNAVAILABLE, \
      "etcdserver: request timed out, waiting for the applied index took too long") \
    X(UNHEALTHY,            GRPC_UNAVAILABLE,         "etcdserver: unhealthy cluster") \
    X(CORRUPT,              GRPC_DATA_LOSS,           "etcdserver: corrupt cluster") \
    X(NOT_SUPPORTED_FOR_LEARNER, GRPC_FAILED_PRECONDITION, "etcdserver: rpc not supported for learner") \
    X(BAD_LEADER_TRANSFEREE, GRPC_FAILED_PRECONDITION, "etcdserver: bad leader transferee") \
    X(CANCELED,             GRPC_CANCELLED,           "context canceled") \
    X(DEADLINE_EXCEEDED,    GRPC_DEADLINE_EXCEEDED,   "context deadline exceeded") \
    X(STREAM_SORT,          GRPC_UNIMPLEMENTED,       "RangeStream does not support custom sort orders") \
    X(STREAM_FILTER,        GRPC_UNIMPLEMENTED,       "RangeStream does not support revision filters") \
    X(BUSY,                 GRPC_RESOURCE_EXHAUSTED,  "etcdserver: answers under construction exceed their memory budget") \
    X(TIMEOUT_LEADER_TRANSFER, GRPC_UNKNOWN, \
      "etcdserver: request timed out, leader transfer took too long") \
    X(DOWNGRADE_FORMAT,     GRPC_INVALID_ARGUMENT,    "etcdserver: wrong downgrade target version format") \
    X(DOWNGRADE_TARGET,     GRPC_INVALID_ARGUMENT,    "etcdserver: invalid downgrade target version") \
    X(UNKNOWN_METHOD,       GRPC_UNKNOWN,             "etcdserver: unknown method") \
    X(DOWNGRADE_MISSING,    GRPC_UNIMPLEMENTED, \
      "quoral: downgrading the API is not supported; see docs/guides/upgrading.md for how to roll back to an earlier version") \
    X(SUBSCRIPTION_MALFORMED, GRPC_INVALID_ARGUMENT,  "quoral: the subscription is malformed") \
    X(SUBSCRIPTION_REFUSED, GRPC_RESOURCE_EXHAUSTED,  "quoral: too many subscriptions are registered, or it is too long") \
    X(BEHIND,               GRPC_UNAVAILABLE,         "quoral: the store of this member is behind the requested revision") \
    X(TOO_MANY_ALARMS,      GRPC_RESOURCE_EXHAUSTED,  "quoral: too many alarms are active: disarm some of them first") \
    X(ALARM_ACTION,         GRPC_INVALID_ARGUMENT,    "quoral: unknown alarm action") \
    X(OVERTAKEN,            GRPC_ABORTED, \
      "quoral: keys under the prefix were modified concurrently: nothing was restored") \
    X(OVERTAKEN_BY_FAR,     GRPC_ABORTED, \
      "quoral: too many revisions (over a million) to check for concurrent changes: nothing was restored") \
    X(TOO_MANY_LOGINS,      GRPC_RESOURCE_EXHAUSTED,  "quoral: too many wrong passwords: try again in a few seconds") \
    X(TOKEN_UNSIGNED,       GRPC_UNKNOWN,             "auth: token signing attempted with verify-only key") \
    X(PASSWORD_TOO_LONG,    GRPC_UNKNOWN,             "bcrypt: password length exceeds 72 bytes") \
    X(PASSWORD_WITH_NUL,    GRPC_INVALID_ARGUMENT,    "quoral: a password cannot contain a NUL byte") \
    X(LEASE_UNBOUND,        GRPC_FAILED_PRECONDITION, \
      "quoral: no key is bound to this lease: report with the lease of the instance's key") \
    X(NO_SERVICE,           GRPC_INVALID_ARGUMENT,    "quoral: this cannot be the name of a service") \
    X(APPLIED_RESPONSE_TOO_LARGE, GRPC_UNKNOWN, /* clients take RESOURCE_EXHAUSTED for a refusal */ \
      "quoral: the write was applied, but its response is larger than --max-response-bytes") \
    X(UNCHANGED_RESPONSE_TOO_LARGE, GRPC_RESOURCE_EXHAUSTED, \
      "quoral: the transaction changed nothing, and its response is larger than --max-response-bytes") \
    X(JOINING,              GRPC_UNAVAILABLE,         "quoral: this member is still catching up with the cluster") \
    X(NOT_MANAGED,          GRPC_FAILED_PRECONDITION, \
      "quoral: this cluster does not use --join, so it has no target number of voters: use member add and member remove") \
    X(TOO_MANY_VOTERS,      GRPC_INVALID_ARGUMENT,    "quoral: the number of voters must be between 1 and 64") \
    X(ONE_FOUNDER,          GRPC_FAILED_PRECONDITION, \
      "quoral: --join has only one founder, which would start a second cluster if it lost its data: first list all " \
      "future voters in the leader's --join (or raise its --bootstrap-expect), and restart it") \
    X(NEVER_VOTES,          GRPC_FAILED_PRECONDITION, \
      "quoral: this member runs with --replica and cannot be promoted: restart it without that flag") \
    X(KEYS_EXCEED_MEMORY,   GRPC_RESOURCE_EXHAUSTED, \
      "quoral: keys above 8 KiB exceed the memory budget that the smallest voter has for them: " \
      "delete some and compact at a later revision, or add memory") \
    X(REQUEST_EXCEEDS_MEMORY, GRPC_RESOURCE_EXHAUSTED, \
      "quoral: the request is too large for the memory budget of the smallest voter (1/32 of it, or 1/16 for a " \
      "restore or undo): split it, use a narrower prefix, or add memory") \
    X(LEASES_EXCEED_MEMORY, GRPC_RESOURCE_EXHAUSTED, \
      "quoral: too many leases for the memory budget of the smallest voter: revoke unused leases, or add memory") \
    X(CREDENTIAL_REFUSED,   GRPC_UNAUTHENTICATED, \
      "quoral: the credential is missing, unknown or revoked: create one with quoralctl credentials create") \
    X(CREDENTIAL_EXPIRED,   GRPC_UNAUTHENTICATED, \
      "quoral: the credential has expired: create a new one with quoralctl credentials create") \
    X(NOT_SECURED,          GRPC_UNAVAILABLE, \
      "quoral: this member has not applied the cluster secret yet: try again when the cluster has a leader") \
    X(NO_SECRET,            GRPC_FAILED_PRECONDITION, \
      "quoral: credentials and secured workers need a cluster that runs with --secret") \
    X(AUTH_REQUIRED,        GRPC_FAILED_PRECONDITION, \
      "quoral: authentication cannot be disabled in a cluster that runs with --secret") \
    X(CREDENTIAL_EXISTS,    GRPC_FAILED_PRECONDITION, "quoral: another credential already has one of these keys") \
    X(CREDENTIAL_NOT_FOUND, GRPC_NOT_FOUND,           "quoral: credential not found") \
    X(CREDENTIAL_BUILT_IN,  GRPC_FAILED_PRECONDITION, \
      "quoral: the built-in credential cannot be revoked: replace the cluster secret instead") \
    X(TOO_MANY_CREDENTIALS, GRPC_FAILED_PRECONDITION, \
      "quoral: the cluster already has 10000 credentials: revoke expired or unused ones") \
    X(COPYING,              GRPC_UNAVAILABLE, \
      "quoral: this cluster is still copying etcd: use etcd until quoralctl migrate --switch has switched over") \
    X(MIGRATION_INVALID,    GRPC_INVALID_ARGUMENT,    "quoral: the migration request is invalid") \
    X(MIGRATION_NOT_EMPTY,  GRPC_FAILED_PRECONDITION, \
      "quoral: this cluster has been written to: migrate to a new cluster that has never had a key") \
    X(MIGRATION_SOURCE,     GRPC_FAILED_PRECONDITION, \
      "quoral: this cluster is a copy of a different etcd cluster: migrate to a new cluster") \
    X(MIGRATION_STATE,      GRPC_FAILED_PRECONDITION, \
      "quoral: the migration is not in the state that this step expects: run quoralctl migrate again") \
    /* clientv3 would retry a snapshot for ever after UNAVAILABLE. */ \
    X(WITHHELD,             GRPC_FAILED_PRECONDITION, \
      "quoral: this member's data is out of date, because its disk is full: use another member") \
    /* After this text, clientv3 repeats even a write. It must never answer a request that may have been proposed. */ \
    X(RETRY_ELSEWHERE,      GRPC_UNAVAILABLE,         "there is no connection available") \
    /* Only for a ZeroMQ client with Hello.recalls. The same promise, but it does not ask the client to leave. */ \
    X(NOT_SENT,             GRPC_UNAVAILABLE,         "quoral: the write was not sent, because this member has no leader")
/* clang-format on */

typedef enum {
#define X(name, code, text) API_##name,
    API_ERRORS(X)
#undef X
        API_ERRORS_COUNT
} api_error_t;

grpc_code_t api_error_code(api_error_t error);
const char *api_error_text(api_error_t error);
