"""A CURVE client that claims a User-Id in its handshake, which libzmq cannot do."""

from harness import zmtp


def request_with_user_id(instance, keys, user_id, job):
    """Sends one plain request to a worker on this host, and returns the reply."""
    connection = zmtp.Connection("127.0.0.1:" + instance["address"].rpartition(":")[2], b"DEALER",
                                 (keys, instance["curve_key"]), metadata=zmtp.field(b"User-Id", user_id))
    connection.send(b"", job)
    reply = connection.receive()[1]
    connection.close()
    return reply
