#include "server/joining/node_join_shell.h"

#include <assert.h>
#include <stdlib.h>

#include "base/time/clock_shell.h"
#include "base/xalloc.h"
#include "messages/peer/join_messages.h"
#include "server/joining/joiner_shell.h"
#include "server/joining/own_address_shell.h"
#include "store/data_dir/data_dir_join.h"

/* `nat_urls` receives those of own_address_t, and may be NULL. */
static char *find_addresses(const node_join_cfg_t *cfg, uint64_t member_id, slice_t configuration,
                            uint64_t timeout_us, urls_t *nat_urls)
{
    bytes_t *note = NULL;
    char *error = NULL;
    if (data_dir_read_note(cfg->dir, NOTE_PUBLIC_URL, &note, &error) != 0) {
        return error;
    }
    char *nat_url = bytes_len(note) ? xstrndup(bytes_slice(note).data, bytes_len(note)) : NULL;
    const own_address_cfg_t own = {.log = cfg->log,
                                   .curve = cfg->curve,
                                   .relay = cfg->relay,
                                   .member_id = member_id,
                                   .configuration = configuration,
                                   .timeout_us = timeout_us,
                                   .nat_url = nat_url,
                                   .nat_urls = nat_urls};
    error = own_address_apply(&own, cfg->options);
    free(nat_url);
    bytes_unref(&note);
    return error;
}

/* A member that has data does not wait for messages at its start, so it needs a record of its public URL. */
static char *keep_public_url(const node_join_cfg_t *cfg, const joiner_action_t *last)
{
    char *error = NULL;
    return data_dir_save_note(cfg->dir, NOTE_PUBLIC_URL, slice_str(last->url), &error) != 0
               ? error
               : find_addresses(cfg, last->member_id, bytes_slice(last->bytes), 0, NULL);
}

static char *run_joiner(const node_join_cfg_t *cfg, joiner_shell_t *shell,
                        node_join_result_t *result)
{
    char *error = NULL;
    joiner_action_t action;
    while (joiner_shell_next(shell, &action) && action.kind < JOINER_FOUND) {
        data_dir_note_t note =
            action.kind == JOINER_SAVE_EVIDENCE ? NOTE_EARLIER_CLUSTER : NOTE_PROMISE;
        int rc = action.bytes
                     ? data_dir_save_note(cfg->dir, note, bytes_slice(action.bytes), &error)
                     : data_dir_delete_note(cfg->dir, note, &error);
        if (rc != 0) {
            return error;
        }
    }
    if (action.kind == JOINER_FAIL) {
        return action.is_removed ? node_join_removed(cfg, action.text) : xstrdup(action.text);
    }
    assert(action.kind == JOINER_FOUND || action.kind == JOINER_JOIN);
    error = action.url ? keep_public_url(cfg, &action) : NULL;
    if (error) {
        return error;
    }
    *result = (node_join_result_t){
        .is_founding = action.kind == JOINER_FOUND,
        .identity = {.cluster_id = action.cluster_id, .member_id = action.member_id},
        .configuration = bytes_ref(action.bytes)};
    return NULL;
}

/* A member that starts afresh may be on another machine than its directory was, so it finds its public URL again. */
static char *listen_for_peers(const node_join_cfg_t *cfg, const node_join_damage_t *damage,
                              urls_t *nat_urls)
{
    const node_join_damage_t former = damage ? *damage : (node_join_damage_t){0};
    char *error = NULL;
    if (!damage && data_dir_delete_note(cfg->dir, NOTE_PUBLIC_URL, &error) != 0) {
        return error;
    }
    error = node_listeners_probe(cfg->listeners);
    error = error ? error
                  : find_addresses(cfg, former.identity.member_id, former.configuration,
                                   former.timeout_us, nat_urls);
    return error ? error : node_listeners_serve_peers(cfg->listeners, cfg->inbound);
}

static joiner_shell_t *new_shell(const node_join_cfg_t *cfg, joiner_cfg_t joiner)
{
    const joiner_shell_cfg_t shell = {.options = cfg->options,
                                      .log = cfg->log,
                                      .curve = cfg->curve,
                                      .relay = cfg->relay,
                                      .inbound = cfg->inbound,
                                      .stop_fd = -1};
    return joiner_shell_new(&shell, joiner);
}

char *node_join(const node_join_cfg_t *cfg, const node_join_damage_t *damage, bool is_ephemeral,
                node_join_result_t *result)
{
    *result = (node_join_result_t){0};
    const node_join_damage_t former = damage ? *damage : (node_join_damage_t){0};
    urls_t nat_urls = {0};
    char *error = listen_for_peers(cfg, damage, &nat_urls);
    bytes_t *promise = NULL;
    bytes_t *evidence = NULL;
    if (error ||
        (!damage && (data_dir_read_note(cfg->dir, NOTE_PROMISE, &promise, &error) != 0 ||
                     data_dir_read_note(cfg->dir, NOTE_EARLIER_CLUSTER, &evidence, &error) != 0))) {
        urls_deinit(&nat_urls);
        bytes_unref(&promise);
        return error;
    }
    char *set_aside = data_dir_find_set_aside(cfg->dir);
    joiner_shell_t *shell =
        new_shell(cfg, (joiner_cfg_t){.mode = damage ? JOINER_DAMAGED : JOINER_EMPTY,
                                      .nat_urls = &nat_urls,
                                      .incarnation = clock_unix_us(),
                                      .timeout_us = former.timeout_us,
                                      .promise = bytes_slice(promise),
                                      .evidence = bytes_slice(evidence),
                                      .has_set_aside = set_aside != NULL,
                                      .is_ephemeral = is_ephemeral,
                                      .cluster_id = former.identity.cluster_id,
                                      .member_id = former.identity.member_id,
                                      .configuration = former.configuration});
    free(set_aside);
    urls_deinit(&nat_urls);
    bytes_unref(&promise);
    bytes_unref(&evidence);
    error = run_joiner(cfg, shell, result);
    joiner_shell_destroy(&shell);
    return error;
}

char *node_join_resume(const node_join_cfg_t *cfg, const wal_recovered_t *recovered)
{
    uint64_t index = 0;
    const bytes_t *configuration = wal_recovered_configuration(recovered, &index);
    return find_addresses(cfg, recovered->identity.member_id, bytes_slice(configuration), 0, NULL);
}

char *node_join_restored(const node_join_cfg_t *cfg, const wal_recovered_t *recovered,
                         bool has_auth, node_join_result_t *result)
{
    *result = (node_join_result_t){0};
    urls_t nat_urls = {0};
    char *error = listen_for_peers(cfg, NULL, &nat_urls);
    if (error) {
        urls_deinit(&nat_urls);
        return error;
    }
    Quoral__Configuration *restored =
        join_configuration_decode(bytes_slice(wal_recovered_committed_configuration(recovered)));
    bool is_restoring = restored && restored->is_restoring;
    quoral__configuration__free_unpacked(restored, NULL);
    joiner_shell_t *shell =
        new_shell(cfg, (joiner_cfg_t){.mode = JOINER_RESTORED,
                                      .is_restoring = is_restoring,
                                      .nat_urls = &nat_urls,
                                      .adds_founders = has_auth && cfg->options->join.is_open,
                                      .cluster_id = recovered->identity.cluster_id,
                                      .member_id = recovered->identity.member_id});
    urls_deinit(&nat_urls);
    error = run_joiner(cfg, shell, result);
    joiner_shell_destroy(&shell);
    return error;
}

char *node_join_removed(const node_join_cfg_t *cfg, const char *text)
{
    if (cfg->is_removed_p) {
        *cfg->is_removed_p = true;
    }
    return xstrdup(text);
}
