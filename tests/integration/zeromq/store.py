"""The store as seen over gRPC, which the tests compare subscribers with."""

from harness.client import Client, rpc


class Store(Client):
    def __init__(self, member, calls=None):
        super().__init__(member, calls or member.calls())

    def delete(self, key, prefix=False, **fields):
        """Returns the new revision."""
        return super().delete(key, prefix, **fields).header.revision

    def txn(self, *changes):
        """Applies puts (key, value) and deletions (key, None) in one revision, and returns it."""
        request = rpc.TxnRequest()
        for key, value in changes:
            if value is None:
                request.success.add().request_delete_range.key = key
            else:
                put = request.success.add().request_put
                put.key, put.value = key, value
        return self.call("KV/Txn", request).header.revision

    def content(self, cache, revision=0):
        """What a native_cache.Cache should contain, and the member's revision."""
        response = self.range(cache.prefix, prefix=not cache.exact, revision=revision, serializable=True)
        return {kv.key: kv.value for kv in response.kvs}, response.header.revision

    def expect_equal(self, cache):
        assert cache.shown == self.content(cache, cache.revision)[0], cache.describe()

    def expect_fresh(self, cache, revision):
        cache.wait("the cache does not reach revision %d" % revision, lambda: cache.revision >= revision)
        self.expect_equal(cache)
