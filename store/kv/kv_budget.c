#include "store/kv/kv_budget.h"

#include "store/kv/key_index.h"
#include "store/kv/kv_impl.h"

size_t kv_budget_used(const kv_t *kv)
{
    return atomic_load_explicit(&kv->memtable_bytes, memory_order_relaxed) +
           key_index_bytes(kv->keys);
}
