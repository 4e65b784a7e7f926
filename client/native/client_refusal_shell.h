/* client_refusal_shell: why the `_new` functions return NULL, as quoral_error says it. Texts are a thread's own. */
#pragma once

#include "client/quoral.h"

/* Always NULL, for the function to return. */
void *client_refuse(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* For an object that cannot be made without a client: says why there is none, if this thread knows. */
void *client_refuse_orphan(void);
/* Options that grow at their end begin with the size that the program knows. They are copied into `known`, which has
 * this library's size; what an earlier program does not have is 0, and so is all without any given. False: they say
 * something that this library does not know, or nobody has set their size. */
bool client_read_options(const void *given, void *known, size_t known_size, const char *type);
/* An object has been made. */
void client_refuse_nothing(void);

/* Objects that calls need; each has a reason of its own, which other refusals leave alone. */
typedef enum { CLIENT_MISSING_CLIENT, CLIENT_MISSING_CACHE, CLIENT_MISSING_KINDS } client_missing_t;
/* What has just been refused, or made, was such an object. */
void client_refusal_keep(client_missing_t kind);
/* What a call returns for which that object is NULL. */
quoral_result_t *client_refused_call(client_missing_t kind);
