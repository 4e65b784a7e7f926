/* Logs the client connections that the gateway closes to protect itself. */
#include "actors/gateway/gateway_private_shell.h"

void gateway_log_close(gateway_t *self, const stream_t *stream, log_level_t level,
                       const char *reason)
{
    uint64_t suppressed = 0;
    gateway_group_t *group = self->cfg.group;
    if (group ? !gateway_group_may_log(group, self->now_us, &suppressed)
              : !log_limiter_admit_any(&self->close_limiter, self->now_us, &suppressed)) {
        return; /* clients reconnect immediately, and many may do so together */
    }
    char address[CLIENT_ADDRESS_BYTES];
    stream_address(stream, address, sizeof address);
    self->cfg.tls.log(self->cfg.tls.log_context, level, ACTOR_GRPC_GATEWAY,
                      "closed a client connection",
                      LOG_FIELDS(log_text("remote-addr", address), log_text("reason", reason),
                                 log_if(suppressed > 0, log_u64("others-not-logged", suppressed))));
}
