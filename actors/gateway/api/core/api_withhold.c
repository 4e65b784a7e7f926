/* Decides when a member that a full disk has frozen withholds its data. The method table says from which calls.
 *
 * A disk can stay full for days. etcd would exit, and all its clients would move. This member keeps running in order to
 * vote, so it must not let a client, such as a Patroni standby or a backup job, take its store for a current one.
 * Without a leader it withholds nothing, because its copy may be the best one left. */
#include "actors/gateway/api/core/core_private.h"

/* A client that would not retry elsewhere is served until the request timeout, because the fault may be brief. */
bool api_withholds_data(const api_t *self, unsigned flags)
{
    return self->behind.cause == BEHIND_FULL && self->behind.others_serve && !api_is_fenced(self) &&
           (self->behind.is_timed_out || api_sheds(self, flags));
}

api_error_t api_refusal_as_frozen(const api_t *self, method_t method, unsigned flags)
{
    const api_method_t *ops = &self->core->methods[method];
    /* Of the endless calls, only clientv3's watch is known to resume on another member. */
    bool is_retried = !ops->is_endless || (ops->works_leaderless && !(flags & CALL_FAILS_OVER));
    if (ops->withholds != WITHHOLD_CALL || !api_withholds_data(self, is_retried ? flags : 0)) {
        return API_NONE;
    }
    if (flags & CALL_FAILS_OVER) {
        return API_NO_LEADER;
    }
    /* `etcdctl snapshot save` has one endpoint and no deadline, so it needs a final error. */
    bool is_download = !ops->is_endless && method_info(method)->type == RPC_SERVER_STREAM;
    return is_download && self->behind.is_timed_out ? API_WITHHELD : API_RETRY_ELSEWHERE;
}
