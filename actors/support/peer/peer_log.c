#include "actors/support/peer/peer_log.h"

#include "base/text/json_writer.h"

void peer_log_established(const peer_cfg_t *cfg, uint64_t member, outbox_t *out)
{
    outbox_log(
        out, LEVEL_INFO, "established TCP streaming connection with remote peer",
        LOG_FIELDS(log_hex("local-member-id", cfg->member_id), log_hex("remote-peer-id", member)));
}

void peer_log_lost(const peer_cfg_t *cfg, uint64_t member, const char *reason, outbox_t *out)
{
    outbox_log(out, LEVEL_WARN, "lost TCP streaming connection with remote peer",
               LOG_FIELDS(log_hex("local-member-id", cfg->member_id),
                          log_hex("remote-peer-id", member), log_text("error", reason)));
}

/* etcd names the member's fields differently in each of these lines. */
typedef struct {
    const char *text, *id, *urls, *is_learner;
} member_line_t;

static const member_line_t added_line = {"added member", "added-peer-id", "added-peer-peer-urls",
                                         "added-peer-is-learner"};
static const member_line_t removed_line = {"removed member", "removed-remote-peer-id",
                                           "removed-remote-peer-urls",
                                           "removed-remote-peer-is-learner"};
static const member_line_t updated_line = {"updated member", "updated-remote-peer-id",
                                           "updated-remote-peer-urls",
                                           "updated-remote-peer-is-learner"};

static void log_member(const peer_cfg_t *cfg, const member_line_t *line,
                       const roster_member_t *member, outbox_t *out)
{
    buf_t list = {0};
    json_writer_t json = {.out = &list};
    json_write_open(&json, NULL, '[');
    for (slice_t urls = bytes_slice(member->urls); urls.len > 0;) {
        json_write_slice(&json, NULL, slice_take_until(&urls, '\0'));
    }
    json_write_close(&json, ']');
    outbox_log(out, LEVEL_INFO, line->text,
               LOG_FIELDS(log_hex("cluster-id", cfg->cluster_id),
                          log_hex("local-member-id", cfg->member_id), log_hex(line->id, member->id),
                          log_json(line->urls, buf_slice(&list)),
                          log_bool(line->is_learner, member->is_learner)));
    buf_deinit(&list);
}

void peer_log_membership(const peer_cfg_t *cfg, const roster_t *before, const roster_t *after,
                         outbox_t *out)
{
    for (size_t i = 0; i < before->count; i++) {
        if (!roster_find(after, before->members[i].id)) {
            log_member(cfg, &removed_line, &before->members[i], out);
        }
    }
    for (size_t i = 0; i < after->count; i++) {
        const roster_member_t *member = &after->members[i];
        const roster_member_t *old = roster_find(before, member->id);
        if (!old) {
            log_member(cfg, &added_line, member, out);
            continue;
        }
        if (!slice_equal(bytes_slice(old->urls), bytes_slice(member->urls))) {
            log_member(cfg, &updated_line, member, out);
        }
        if (old->is_learner && !member->is_learner) {
            outbox_log(out, LEVEL_INFO, "promote member",
                       LOG_FIELDS(log_hex("cluster-id", cfg->cluster_id),
                                  log_hex("local-member-id", cfg->member_id),
                                  log_hex("promoted-member-id", member->id)));
        }
    }
}

/* Scripts discard a member's data when they see "request; ID mismatch" or `"error":"cluster ID mismatch"`. So frames
 * from an unknown sender must cause neither. The peer probe logs the second one when another cluster answers at a
 * member's URL. */
void peer_log_refusal(const peer_cfg_t *cfg, const roster_t *committed, const peer_header_t *header,
                      outbox_t *out)
{
    if (header->cluster_id != cfg->cluster_id) {
        outbox_log(out, LEVEL_WARN, "request cluster ID mismatch",
                   LOG_FIELDS(log_hex("local-member-id", cfg->member_id),
                              log_hex("local-member-cluster-id", cfg->cluster_id),
                              log_hex("remote-peer-cluster-id", header->cluster_id)));
    } else if (roster_has_removed(committed, header->from)) {
        outbox_log(out, LEVEL_WARN, "rejected stream from remote peer because it was removed",
                   LOG_FIELDS(log_hex("local-member-id", cfg->member_id),
                              log_hex("remote-peer-id-from", header->from)));
    } else if (header->to != cfg->member_id && header->from != cfg->member_id &&
               roster_find(committed, header->from)) {
        outbox_log(out, LEVEL_WARN, "ignored streaming request; ID mismatch",
                   LOG_FIELDS(log_hex("local-member-id", cfg->member_id),
                              log_hex("remote-peer-id-header", header->to),
                              log_hex("remote-peer-id-from", header->from),
                              log_hex("cluster-id", cfg->cluster_id)));
    }
}
