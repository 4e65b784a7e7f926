"""A cluster whose members serve the native protocol on ports of their own, for tests."""

from harness import cluster


class NativeCluster(cluster.Cluster):
    """Members with a native side on ports of their own."""

    def new_server(self, name):
        return super().new_server(name).enable_zeromq()

    def environment(self, _user=None):
        """The variables that a client program needs for this cluster."""
        return {}

    @property
    def native(self):
        return ",".join(m.native for m in self.members)
