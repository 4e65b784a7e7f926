#include "server/monitoring/metrics_page_shell.h"

#include <inttypes.h>
#include <stdio.h>

#include "actors/gateway/api/rpc_metrics_text.h"
#include "actors/runtime/metrics_text.h"
#include "actors/support/peer/peer_metrics_text.h"
#include "messages/version.h"
#include "server/monitoring/process_shell.h"
#include "server/options/gates.h"

static void say_info(buf_t *out, const char *name, const char *help, const char *label,
                     const char *value)
{
    char labels[128];
    (void)snprintf(labels, sizeof labels, "%s=\"%s\"", label, value);
    metrics_text_head(out, name, "gauge", help);
    metrics_text_value(out, name, labels, 1);
}

static void say_gates(buf_t *out, uint32_t values)
{
    const char name[] = "etcd_server_feature_enabled";
    size_t count = 0;
    const gate_t *gates = gates_all(&count);
    metrics_text_head(out, name, "gauge", "The feature gates: 1 = enabled.");
    for (size_t i = 0; i < count; i++) {
        char labels[128];
        (void)snprintf(labels, sizeof labels, "name=\"%s\",stage=\"%s\"", gates[i].name,
                       gates[i].stage);
        metrics_text_value(out, name, labels, values >> i & 1);
    }
}

static void say_dropped_lines(buf_t *out, const log_t *log)
{
    const char name[] = "quoral_log_lines_dropped_total";
    metrics_text_head(out, name, "counter",
                      "Log lines that a blocked or failing output did not take.");
    metrics_text_value(out, name, "", log_lost(log));
}

void metrics_page_text(const metrics_page_t *page, buf_t *out)
{
    char id[24];
    (void)snprintf(id, sizeof id, "%" PRIx64, page->member_id);
    say_info(out, "etcd_cluster_version",
             "Which version is running. 1 for 'cluster_version' label with current cluster version",
             "cluster_version", API_CLUSTER_MINOR);
    say_info(out, "etcd_server_version",
             "Which version is running. 1 for 'server_version' label with current version.",
             "server_version", API_VERSION);
    say_info(out, "etcd_server_id",
             "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
             "server_id", id);
    say_info(out, "quoral_version", "The version of Quoral, as a label.", "version",
             QUORAL_VERSION);
    say_gates(out, page->gates);
    metrics_text(out, page->blocks, page->block_count, page->epoch_us);
    rpc_metrics_text(out, page->rpc_blocks, page->rpc_block_count, page->extensive);
    peer_metrics_text(out, page->peers, page->member_id);
    snapshot_metrics_text(out, page->snapshots);
    say_dropped_lines(out, page->log);
    process_text(out);
}
