#include "store/kv/kv_memo.h"

#include "store/io/mutex.h"
#include "store/kv/kv_impl.h"

void kv_memo_put(kv_t *kv, uint64_t version, shared_t *object)
{
    mutex_lock(&kv->memo_lock);
    shared_t *oldest = kv->memos[1].object;
    kv->memos[1] = kv->memos[0];
    kv->memos[0] = (kv_memo_t){.version = version, .object = shared_ref(object)};
    mutex_unlock(&kv->memo_lock);
    shared_unref(&oldest); /* freeing a large object must not delay the readers */
}

shared_t *kv_memo_get(kv_t *kv, uint64_t version)
{
    mutex_lock(&kv->memo_lock);
    const kv_memo_t *memo = &kv->memos[kv->memos[0].version == version ? 0 : 1];
    shared_t *found = memo->object && memo->version == version ? shared_ref(memo->object) : NULL;
    mutex_unlock(&kv->memo_lock);
    return found;
}
