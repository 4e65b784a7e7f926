#include "cli/commands/keys/put_ttl.h"

#include <stdlib.h>

#include "base/text/go_value.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "messages/limits.h"

enum { MARGIN_S = 1 }; /* the lease begins before the write, and the key must not expire early */

int put_ttl_add(put_ttl_t *self, cli_t *cli, const flags_t *flags,
                Etcdserverpb__PutRequest *request)
{
    if (!flags_changed(flags, "ttl")) {
        return EXIT_DONE;
    }
    if (request->lease || request->ignore_lease) {
        return cli_fail(cli, EXIT_BAD_ARGS, "--ttl cannot be used with --lease or --ignore-lease");
    }
    const char *text = flags_string(flags, "ttl");
    int64_t ttl_s = 0;
    int64_t ttl_ns = 0;
    if (go_parse_int(text, 10, &ttl_s) && go_parse_duration(text, &ttl_ns, NULL) &&
        ttl_ns % NS_PER_S == 0) {
        ttl_s = ttl_ns / NS_PER_S;
    }
    if (ttl_s < 1 || ttl_s > LIMIT_LEASE_TTL_S - MARGIN_S) {
        return cli_fail(cli, EXIT_BAD_ARGS,
                        "--ttl must be 1 to %lld whole seconds, such as 60, 15m or 24h",
                        LIMIT_LEASE_TTL_S - MARGIN_S);
    }
    self->puts = xgrow(self->puts, &self->capacity, self->count + 1, sizeof *self->puts);
    self->puts[self->count].request = request;
    self->puts[self->count++].ttl_s = ttl_s;
    return EXIT_DONE;
}

int put_ttl_grant(const put_ttl_t *self, cli_t *cli)
{
    int code = EXIT_DONE;
    for (size_t i = 0; i < self->count && code == EXIT_DONE; i++) {
        if (self->puts[i].request->lease) {
            continue;
        }
        Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
        grant.ttl = self->puts[i].ttl_s + MARGIN_S;
        grant.fixed_deadline = true;
        ProtobufCMessage *answer = NULL;
        code = cli_ask(cli, "/etcdserverpb.Lease/LeaseGrant", &grant.base,
                       &etcdserverpb__lease_grant_response__descriptor, RETRY_REPEATABLE, &answer);
        for (size_t j = i; answer && j < self->count; j++) {
            if (self->puts[j].ttl_s == self->puts[i].ttl_s) {
                self->puts[j].request->lease = ((Etcdserverpb__LeaseGrantResponse *)answer)->id;
            }
        }
        protobuf_c_message_free_unpacked(answer, NULL);
    }
    return code;
}

void put_ttl_deinit(put_ttl_t *self)
{
    free(self->puts);
}
