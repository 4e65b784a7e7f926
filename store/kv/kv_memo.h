/* kv_memo: lets the writer of a store share an immutable object that it has derived from the rows, so that each reader
 * does not derive it again. The store keeps the last two, because readers still see the old rows until the writer has
 * written the new ones. */
#pragma once

#include "base/memory/shared.h"
#include "store/kv/kv.h"

/* Takes a reference. `version` must identify the rows that `object` is derived from. Writer's thread only. */
void kv_memo_put(kv_t *kv, uint64_t version, shared_t *object);
/* Returns a new reference, or NULL. Any thread. */
shared_t *kv_memo_get(kv_t *kv, uint64_t version);
