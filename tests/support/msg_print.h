/* msg_print: describes a message in one line of a trace: its kind and the fields that matter, without keys or values.
 * Both functions return snprintf's length. */
#pragma once

#include "messages/actor/msg.h"

int msg_print(const msg_t *self, char *text, size_t size);
int peer_msg_print(const peer_msg_t *self, char *text, size_t size);
