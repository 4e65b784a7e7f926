#include "actors/gateway/api/decode.h"

#include "base/text/utf8.h"
#include "base/wire.h"
#include "messages/field_numbers.h"
#include "store/mvcc/auth/auth_rows.h"

typedef enum {
    FIELD_UNKNOWN,
    FIELD_BYTES,
    FIELD_INT64,
    FIELD_BOOL,
    FIELD_ENUM,
    FIELD_ENUM_SET
} field_kind_t;

/* What a field number means: an array of these, indexed by field number, describes a message. */
typedef struct {
    field_kind_t kind;
    size_t offset;
} field_t;

#define FIELD(kind, type, member)                                                                  \
    {                                                                                              \
        FIELD_##kind, offsetof(type, member)                                                       \
    }

static void add_to_set(uint32_t *set, uint64_t value)
{
    if (value < 32) { /* unknown filters are ignored, as etcd does */
        *set |= 1u << value;
    }
}

static int store_bytes(const field_t *field, const wire_field_t *wire, char *out)
{
    if (field->kind == FIELD_BYTES) {
        slice_t *target = (slice_t *)(void *)(out + field->offset);
        *target = wire->data;
        return 0;
    }
    if (field->kind != FIELD_ENUM_SET) {
        return 0; /* of another wire type: as good as unknown */
    }
    slice_t packed = wire->data;
    while (packed.len) {
        uint64_t value = 0;
        if (wire_varint(&packed, &value)) {
            return DECODE_MALFORMED;
        }
        add_to_set((uint32_t *)(void *)(out + field->offset), value);
    }
    return 0;
}

static void store_varint(const field_t *field, uint64_t value, char *out)
{
    void *target = out + field->offset;
    switch (field->kind) {
    case FIELD_INT64: *(int64_t *)target = (int64_t)value; break;
    case FIELD_BOOL: *(bool *)target = value != 0; break;
    case FIELD_ENUM: *(int32_t *)target = (int32_t)(uint32_t)value; break;
    case FIELD_ENUM_SET: add_to_set(target, value); break;
    default: break; /* of another wire type */
    }
}

static int decode(slice_t in, const field_t *fields, size_t count, void *out)
{
    wire_field_t wire;
    int rc = 0;
    size_t seen = 0;
    while ((rc = wire_next(&in, &wire)) == 0) {
        if (++seen > LIMIT_MESSAGE_FIELDS) {
            return DECODE_MALFORMED;
        }
        if (wire.number >= count || fields[wire.number].kind == FIELD_UNKNOWN) {
            continue;
        }
        const field_t *field = &fields[wire.number];
        if (wire.type == 0) {
            store_varint(field, wire.value, out);
        } else if (wire.type == 2 && store_bytes(field, &wire, out)) {
            return DECODE_MALFORMED;
        }
    }
    return rc == WIRE_END ? 0 : DECODE_MALFORMED;
}

#define DECODE(in, fields, out) decode(in, fields, sizeof(fields) / sizeof *(fields), out)

/* Some decoders serve several messages. */
#define SAME_FIELD(a, b) _Static_assert((int)(a) == (int)(b), #a " differs from " #b)
SAME_FIELD(PB_LEASE_REVOKE_REQUEST_ID, PB_LEASE_TIME_TO_LIVE_REQUEST_ID);
SAME_FIELD(PB_LEASE_KEEP_ALIVE_REQUEST_ID, PB_LEASE_TIME_TO_LIVE_REQUEST_ID);
SAME_FIELD(PB_MEMBER_PROMOTE_REQUEST_ID, PB_MEMBER_REMOVE_REQUEST_ID);
SAME_FIELD(PB_MOVE_LEADER_REQUEST_TARGET_ID, PB_MEMBER_REMOVE_REQUEST_ID);
SAME_FIELD(PB_HASH_KV_REQUEST_REVISION, PB_MEMBER_REMOVE_REQUEST_ID);
SAME_FIELD(PB_NATIVE_OVERVIEW_REQUEST_ONLY_THIS_MEMBER, PB_MEMBER_REMOVE_REQUEST_ID);
SAME_FIELD(PB_LOCK_REQUEST_NAME, PB_CAMPAIGN_REQUEST_NAME);
SAME_FIELD(PB_LOCK_REQUEST_LEASE, PB_CAMPAIGN_REQUEST_LEASE);
SAME_FIELD(PB_UNLOCK_REQUEST_KEY, PB_CAMPAIGN_REQUEST_NAME);
SAME_FIELD(PB_LEADER_REQUEST_NAME, PB_CAMPAIGN_REQUEST_NAME);
SAME_FIELD(PB_RESIGN_REQUEST_LEADER, PB_PROCLAIM_REQUEST_LEADER);
SAME_FIELD(PB_NATIVE_KEY_RANGE_KEY, PB_RANGE_REQUEST_KEY);
SAME_FIELD(PB_NATIVE_KEY_RANGE_RANGE_END, PB_RANGE_REQUEST_RANGE_END);
SAME_FIELD(WATCH_REQUEST_CREATE, PB_WATCH_REQUEST_CREATE_REQUEST);
SAME_FIELD(WATCH_REQUEST_CANCEL, PB_WATCH_REQUEST_CANCEL_REQUEST);
SAME_FIELD(WATCH_REQUEST_PROGRESS, PB_WATCH_REQUEST_PROGRESS_REQUEST);

int decode_range(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_RANGE_REQUEST_KEY] = FIELD(BYTES, range_request_t, key),
        [PB_RANGE_REQUEST_RANGE_END] = FIELD(BYTES, range_request_t, range_end),
        [PB_RANGE_REQUEST_LIMIT] = FIELD(INT64, range_request_t, limit),
        [PB_RANGE_REQUEST_REVISION] = FIELD(INT64, range_request_t, revision),
        [PB_RANGE_REQUEST_SORT_ORDER] = FIELD(ENUM, range_request_t, sort_order),
        [PB_RANGE_REQUEST_SORT_TARGET] = FIELD(ENUM, range_request_t, sort_target),
        [PB_RANGE_REQUEST_SERIALIZABLE] = FIELD(BOOL, range_request_t, serializable),
        [PB_RANGE_REQUEST_KEYS_ONLY] = FIELD(BOOL, range_request_t, keys_only),
        [PB_RANGE_REQUEST_COUNT_ONLY] = FIELD(BOOL, range_request_t, count_only),
        [PB_RANGE_REQUEST_MIN_MOD_REVISION] = FIELD(INT64, range_request_t, min_mod_revision),
        [PB_RANGE_REQUEST_MAX_MOD_REVISION] = FIELD(INT64, range_request_t, max_mod_revision),
        [PB_RANGE_REQUEST_MIN_CREATE_REVISION] = FIELD(INT64, range_request_t, min_create_revision),
        [PB_RANGE_REQUEST_MAX_CREATE_REVISION] = FIELD(INT64, range_request_t, max_create_revision),
    };
    out->range = (range_request_t){0};
    return DECODE(in, fields, &out->range);
}

int decode_put(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_PUT_REQUEST_KEY] = FIELD(BYTES, put_request_t, key),
        [PB_PUT_REQUEST_VALUE] = FIELD(BYTES, put_request_t, value),
        [PB_PUT_REQUEST_LEASE] = FIELD(INT64, put_request_t, lease),
        [PB_PUT_REQUEST_PREV_KV] = FIELD(BOOL, put_request_t, prev_kv),
        [PB_PUT_REQUEST_IGNORE_VALUE] = FIELD(BOOL, put_request_t, ignore_value),
        [PB_PUT_REQUEST_IGNORE_LEASE] = FIELD(BOOL, put_request_t, ignore_lease),
    };
    out->put = (put_request_t){0};
    return DECODE(in, fields, &out->put);
}

int decode_delete_range(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_DELETE_RANGE_REQUEST_KEY] = FIELD(BYTES, delete_range_request_t, key),
        [PB_DELETE_RANGE_REQUEST_RANGE_END] = FIELD(BYTES, delete_range_request_t, range_end),
        [PB_DELETE_RANGE_REQUEST_PREV_KV] = FIELD(BOOL, delete_range_request_t, prev_kv),
    };
    out->delete_range = (delete_range_request_t){0};
    return DECODE(in, fields, &out->delete_range);
}

int decode_compaction(slice_t in, request_t *out)
{
    typedef struct {
        int64_t revision;
        bool physical;
    } compaction_t;
    static const field_t fields[] = {
        [PB_COMPACTION_REQUEST_REVISION] = FIELD(INT64, compaction_t, revision),
        [PB_COMPACTION_REQUEST_PHYSICAL] = FIELD(BOOL, compaction_t, physical),
    };
    compaction_t ignored = {0};
    (void)out;
    return DECODE(in, fields, &ignored);
}

int decode_lease_grant(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_LEASE_GRANT_REQUEST_TTL] = FIELD(INT64, lease_grant_request_t, ttl_s),
        [PB_LEASE_GRANT_REQUEST_ID] = FIELD(INT64, lease_grant_request_t, id),
    };
    out->lease_grant = (lease_grant_request_t){
        /* Its number is too large for the table. */
        .has_fixed_deadline = wire_get_u64(in, PB_LEASE_GRANT_REQUEST_FIXED_DEADLINE) != 0};
    return DECODE(in, fields, &out->lease_grant);
}

int decode_lease(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_LEASE_TIME_TO_LIVE_REQUEST_ID] = FIELD(INT64, lease_request_t, id),
        [PB_LEASE_TIME_TO_LIVE_REQUEST_KEYS] = FIELD(BOOL, lease_request_t, keys),
    };
    out->lease = (lease_request_t){0};
    return DECODE(in, fields, &out->lease);
}

static int decode_watch_create(slice_t in, watch_create_request_t *out)
{
    static const field_t fields[] = {
        [PB_WATCH_CREATE_REQUEST_KEY] = FIELD(BYTES, watch_create_request_t, key),
        [PB_WATCH_CREATE_REQUEST_RANGE_END] = FIELD(BYTES, watch_create_request_t, range_end),
        [PB_WATCH_CREATE_REQUEST_START_REVISION] =
            FIELD(INT64, watch_create_request_t, start_revision),
        [PB_WATCH_CREATE_REQUEST_PROGRESS_NOTIFY] =
            FIELD(BOOL, watch_create_request_t, progress_notify),
        [PB_WATCH_CREATE_REQUEST_FILTERS] = FIELD(ENUM_SET, watch_create_request_t, filters),
        [PB_WATCH_CREATE_REQUEST_PREV_KV] = FIELD(BOOL, watch_create_request_t, prev_kv),
        [PB_WATCH_CREATE_REQUEST_WATCH_ID] = FIELD(INT64, watch_create_request_t, watch_id),
        [PB_WATCH_CREATE_REQUEST_FRAGMENT] = FIELD(BOOL, watch_create_request_t, fragment),
    };
    return DECODE(in, fields, out);
}

int decode_watch(slice_t in, request_t *out)
{
    static const field_t cancel_fields[] = {[PB_WATCH_CANCEL_REQUEST_WATCH_ID] =
                                                FIELD(INT64, watch_request_t, cancel_id)};
    watch_request_t *watch = &out->watch;
    *watch = (watch_request_t){0};
    wire_field_t wire;
    int rc = 0;
    while ((rc = wire_next(&in, &wire)) == 0) {
        if (wire.type != 2 || wire.number > WATCH_REQUEST_PROGRESS) {
            continue;
        }
        watch_request_type_t type = (watch_request_type_t)wire.number;
        if (type != watch->type) {
            *watch = (watch_request_t){.type = type}; /* a oneof: the last one counts */
        }
        switch (type) { /* pieces of the same one are merged */
        case WATCH_REQUEST_CREATE: rc = decode_watch_create(wire.data, &watch->create); break;
        case WATCH_REQUEST_CANCEL: rc = DECODE(wire.data, cancel_fields, watch); break;
        default: rc = decode_empty(wire.data, NULL); break;
        }
        if (rc) {
            return rc;
        }
    }
    return rc == WIRE_END ? 0 : DECODE_MALFORMED;
}

int decode_alarm(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_ALARM_REQUEST_ACTION] = FIELD(ENUM, alarm_request_t, action),
        [PB_ALARM_REQUEST_MEMBER_ID] = FIELD(INT64, alarm_request_t, member_id),
        [PB_ALARM_REQUEST_ALARM] = FIELD(ENUM, alarm_request_t, type),
    };
    out->alarm = (alarm_request_t){0};
    return DECODE(in, fields, &out->alarm);
}

int decode_downgrade(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_DOWNGRADE_REQUEST_ACTION] = FIELD(ENUM, downgrade_request_t, action),
        [PB_DOWNGRADE_REQUEST_VERSION] = FIELD(BYTES, downgrade_request_t, version),
    };
    out->downgrade = (downgrade_request_t){0};
    return DECODE(in, fields, &out->downgrade);
}

int decode_member_list(slice_t in, request_t *out)
{
    static const field_t fields[] = {[PB_MEMBER_LIST_REQUEST_LINEARIZABLE] = {FIELD_BOOL, 0}};
    out->is_linearizable = false;
    return DECODE(in, fields, &out->is_linearizable);
}

int decode_number(slice_t in, request_t *out)
{
    static const field_t fields[] = {[PB_MEMBER_REMOVE_REQUEST_ID] = {FIELD_INT64, 0}};
    out->number = 0;
    return DECODE(in, fields, &out->number);
}

/* The texts of the repeated string field `number`. */
static int decode_urls(slice_t in, uint32_t number, member_request_t *out)
{
    wire_field_t field;
    int rc = 0;
    while ((rc = wire_next(&in, &field)) == 0) {
        if (field.number != number || field.type != 2) {
            continue;
        }
        if (!utf8_is_valid(field.data)) { /* what is declared as a string has to be one */
            return DECODE_MALFORMED;
        }
        if (out->url_count < LIMIT_URLS) {
            out->urls[out->url_count] = field.data;
        }
        out->url_count++;
    }
    return rc == WIRE_END ? 0 : DECODE_MALFORMED;
}

static int decode_member(slice_t in, const field_t *fields, size_t count, uint32_t urls,
                         member_request_t *out)
{
    out->id = 0;
    out->url_count = 0;
    out->is_learner = false;
    int rc = decode(in, fields, count, out);
    return rc ? rc : decode_urls(in, urls, out);
}

int decode_member_add(slice_t in, request_t *out)
{
    static const field_t fields[] = {[PB_MEMBER_ADD_REQUEST_IS_LEARNER] =
                                         FIELD(BOOL, member_request_t, is_learner)};
    return decode_member(in, fields, sizeof fields / sizeof *fields,
                         PB_MEMBER_ADD_REQUEST_PEER_URLS, &out->member);
}

int decode_member_update(slice_t in, request_t *out)
{
    static const field_t fields[] = {[PB_MEMBER_UPDATE_REQUEST_ID] =
                                         FIELD(INT64, member_request_t, id)};
    return decode_member(in, fields, sizeof fields / sizeof *fields,
                         PB_MEMBER_UPDATE_REQUEST_PEER_URLS, &out->member);
}

int decode_snapshot(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_NATIVE_SNAPSHOT_REQUEST_SUBSCRIPTION] = FIELD(BYTES, snapshot_request_t, subscription),
        [PB_NATIVE_SNAPSHOT_REQUEST_MIN_REVISION] = FIELD(INT64, snapshot_request_t, min_revision),
        [PB_NATIVE_SNAPSHOT_REQUEST_CLUSTER_ID] = FIELD(INT64, snapshot_request_t, cluster_id),
        [PB_NATIVE_SNAPSHOT_REQUEST_SERIALIZABLE] = FIELD(BOOL, snapshot_request_t, serializable),
    };
    out->snapshot = (snapshot_request_t){0};
    return DECODE(in, fields, &out->snapshot);
}

int decode_report(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_NATIVE_REPORT_REQUEST_LEASE] = FIELD(INT64, report_request_t, lease),
        [PB_NATIVE_REPORT_REQUEST_REVISION] = FIELD(INT64, report_request_t, revision),
    };
    out->report = (report_request_t){0};
    return DECODE(in, fields, &out->report);
}

int decode_top(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_NATIVE_TOP_REQUEST_LIMIT] = FIELD(INT64, top_request_t, limit),
        [PB_NATIVE_TOP_REQUEST_ONLY_THIS_MEMBER] = FIELD(BOOL, top_request_t, only_this_member),
    };
    out->top = (top_request_t){0};
    return DECODE(in, fields, &out->top);
}

int decode_applied(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_NATIVE_APPLIED_REQUEST_SERVICE] = FIELD(BYTES, applied_request_t, service),
        [PB_NATIVE_APPLIED_REQUEST_REVISION] = FIELD(INT64, applied_request_t, revision),
        [PB_NATIVE_APPLIED_REQUEST_WAIT_MS] = FIELD(INT64, applied_request_t, wait_ms),
    };
    out->applied = (applied_request_t){0};
    return DECODE(in, fields, &out->applied);
}

/* Pieces of the same position are merged. */
static int decode_position(slice_t in, native_position_t *out)
{
    typedef struct {
        int64_t revision, sub;
    } position_t;
    static const field_t fields[] = {
        [PB_NATIVE_POSITION_REVISION] = FIELD(INT64, position_t, revision),
        [PB_NATIVE_POSITION_SUB] = FIELD(INT64, position_t, sub),
    };
    position_t position = {.revision = out->revision, .sub = out->sub};
    int rc = DECODE(in, fields, &position);
    *out = (native_position_t){.revision = position.revision, .sub = (uint32_t)position.sub};
    return rc;
}

int decode_events(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_NATIVE_EVENTS_REQUEST_SUBSCRIPTION] = FIELD(BYTES, events_request_t, subscription),
        [PB_NATIVE_EVENTS_REQUEST_CLUSTER_ID] = FIELD(INT64, events_request_t, cluster_id),
        [PB_NATIVE_EVENTS_REQUEST_SINCE_MS] = FIELD(INT64, events_request_t, since_ms),
        [PB_NATIVE_EVENTS_REQUEST_REMOVED_MS] = FIELD(INT64, events_request_t, removed_ms),
    };
    events_request_t *events = &out->events;
    *events = (events_request_t){0};
    int rc = DECODE(in, fields, events);
    wire_field_t wire;
    while (rc == 0 && wire_next(&in, &wire) == 0) {
        if (wire.type == 2 && wire.number == PB_NATIVE_EVENTS_REQUEST_AFTER) {
            rc = decode_position(wire.data, &events->after);
        } else if (wire.type == 2 && wire.number == PB_NATIVE_EVENTS_REQUEST_THROUGH) {
            rc = decode_position(wire.data, &events->through);
            events->has_through = true;
        }
    }
    return rc;
}

int decode_restore(slice_t in, request_t *out)
{
    return restore_request_parse(in, &out->restore) ? DECODE_MALFORMED : 0;
}

int decode_health(slice_t in, request_t *out)
{
    static const field_t fields[] = {[PB_HEALTH_CHECK_REQUEST_SERVICE] = {FIELD_BYTES, 0}};
    out->service = slice(NULL, 0);
    return DECODE(in, fields, &out->service);
}

int decode_lock(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_CAMPAIGN_REQUEST_NAME] = FIELD(BYTES, lock_request_t, name),
        [PB_CAMPAIGN_REQUEST_LEASE] = FIELD(INT64, lock_request_t, lease),
        [PB_CAMPAIGN_REQUEST_VALUE] = FIELD(BYTES, lock_request_t, value),
    };
    out->lock = (lock_request_t){0};
    return DECODE(in, fields, &out->lock);
}

int decode_leader(slice_t in, request_t *out)
{
    typedef struct {
        slice_t leader, value;
    } outer_t;
    static const field_t outer_fields[] = {
        [PB_PROCLAIM_REQUEST_LEADER] = FIELD(BYTES, outer_t, leader),
        [PB_PROCLAIM_REQUEST_VALUE] = FIELD(BYTES, outer_t, value),
    };
    static const field_t leader_fields[] = {
        [PB_LEADER_KEY_KEY] = FIELD(BYTES, leader_request_t, key),
        [PB_LEADER_KEY_REV] = FIELD(INT64, leader_request_t, revision),
        [PB_LEADER_KEY_LEASE] = FIELD(INT64, leader_request_t, lease),
    };
    outer_t outer = {0};
    int rc = DECODE(in, outer_fields, &outer);
    out->leader = (leader_request_t){.is_given = outer.leader.data != NULL, .value = outer.value};
    return rc ? rc : DECODE(outer.leader, leader_fields, &out->leader);
}

int decode_empty(slice_t in, request_t *out)
{
    (void)out;
    return decode(in, NULL, 0, NULL);
}

void range_from_pb(range_request_t *out, const Etcdserverpb__RangeRequest *pb)
{
    *out = (range_request_t){
        .key = slice(pb->key.data, pb->key.len),
        .range_end = slice(pb->range_end.data, pb->range_end.len),
        .limit = pb->limit,
        .revision = pb->revision,
        .sort_order = (int32_t)pb->sort_order,
        .sort_target = (int32_t)pb->sort_target,
        .serializable = pb->serializable,
        .keys_only = pb->keys_only,
        .count_only = pb->count_only,
        .min_mod_revision = pb->min_mod_revision,
        .max_mod_revision = pb->max_mod_revision,
        .min_create_revision = pb->min_create_revision,
        .max_create_revision = pb->max_create_revision,
    };
}

void range_to_mvcc(mvcc_range_t *out, const range_request_t *request)
{
    *out = (mvcc_range_t){
        .interval = {.key = request->key, .range_end = request->range_end},
        .limit = request->limit,
        .revision = request->revision,
        .sort_order = (mvcc_sort_order_t)request->sort_order,
        .sort_target = (mvcc_sort_target_t)request->sort_target,
        .keys_only = request->keys_only,
        .count_only = request->count_only,
        .min_mod_revision = request->min_mod_revision,
        .max_mod_revision = request->max_mod_revision,
        .min_create_revision = request->min_create_revision,
        .max_create_revision = request->max_create_revision,
    };
}

/* ---- users and roles ---- */

/* Names are texts: what is none would be another one in a signed token. */
int decode_auth(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [1] = FIELD(BYTES, auth_request_t, fields[1]),
        [2] = FIELD(BYTES, auth_request_t, fields[2]),
        [3] = FIELD(BYTES, auth_request_t, fields[3]),
        [4] = FIELD(BYTES, auth_request_t, fields[4]),
    };
    out->auth = (auth_request_t){0};
    int rc = DECODE(in, fields, &out->auth);
    return rc || utf8_is_valid(out->auth.fields[PB_AUTH_REQUEST_NAME]) ? rc : DECODE_MALFORMED;
}

int decode_auth_texts(slice_t in, request_t *out)
{
    int rc = decode_auth(in, out);
    return rc || utf8_is_valid(out->auth.fields[PB_AUTH_REQUEST_SECOND]) ? rc : DECODE_MALFORMED;
}

bool decode_is_service(slice_t name)
{
    return name.len > 0 && name.len <= LIMIT_SERVICE_NAME && !memchr(name.data, '/', name.len);
}

int decode_credential(slice_t in, request_t *out)
{
    static const field_t fields[] = {
        [PB_NATIVE_CREDENTIAL_CREATE_REQUEST_USER] = FIELD(BYTES, credential_request_t, user),
        [PB_NATIVE_CREDENTIAL_CREATE_REQUEST_SIGNING_REQUEST] =
            FIELD(BYTES, credential_request_t, signing_request),
        [PB_NATIVE_CREDENTIAL_CREATE_REQUEST_CURVE_KEY] =
            FIELD(BYTES, credential_request_t, curve_key),
        [PB_NATIVE_CREDENTIAL_CREATE_REQUEST_LIFETIME_S] =
            FIELD(INT64, credential_request_t, lifetime_s),
    };
    out->credential = (credential_request_t){0};
    int rc = DECODE(in, fields, &out->credential);
    return rc || utf8_is_valid(out->credential.user) ? rc : DECODE_MALFORMED;
}

int decode_auth_grant(slice_t in, request_t *out)
{
    auth_permission_t permission;
    int rc = decode_auth(in, out);
    return rc || auth_permission_decode(
                     out->auth.fields[PB_AUTH_ROLE_GRANT_PERMISSION_REQUEST_PERM], &permission) == 0
               ? rc
               : DECODE_MALFORMED;
}
