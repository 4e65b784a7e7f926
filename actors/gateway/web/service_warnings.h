/* service_warnings: finds the problems of one service's instances that their states do not show, for /v3/services.
 * Pure; embedded. It borrows the instances. */
#pragma once

#include "base/containers/table.h"
#include "base/text/json_writer.h"
#include "messages/services/instance_set.h"

typedef struct {
    table_t by_address; /* at most two instances for each address, so that a lookup stays short */
    const service_instance_t **instances;
    size_t count, capacity;
} service_warnings_t; /* zero-initialized is empty */

void service_warnings_deinit(service_warnings_t *self);
/* Add only the instances that the client may read, because a shared address would reveal the others. */
void service_warnings_add(service_warnings_t *self, const service_instance_t *instance);
/* These write the field "warnings" of the service or of one instance, unless there are none. */
void service_warnings_write_summary(const service_warnings_t *self, json_writer_t *json);
void service_warnings_write_instance(const service_warnings_t *self,
                                     const service_instance_t *instance, json_writer_t *json);
