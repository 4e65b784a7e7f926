/* watched_event: reads an event as this member's own watch actor encodes it for the publisher. Pure. */
#pragma once

#include "messages/zmq/native_event.h"

/* Returns the record. `plain_size` is the size of the event without its previous value, which comes last. */
native_kv_t watched_event_read(slice_t event, bool *is_delete, size_t *plain_size);
/* Strips the details from the front of the event, which leaves a standard mvccpb.Event. Returns the event's time. */
uint64_t watched_event_take_details(slice_t *event, removal_t *removal);
