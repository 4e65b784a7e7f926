"""The same unary calls over gRPC, JSON and ZeroMQ. Each client is thread-safe, and raises an error if a call fails."""

import http.client
import os
import ssl
import sys
import threading

import grpc
from google.protobuf import json_format

from harness import support

JSON_PATHS = {"KV/Put": "/v3/kv/put", "KV/Range": "/v3/kv/range", "KV/Txn": "/v3/kv/txn",
              "KV/DeleteRange": "/v3/kv/deleterange"}
TIMEOUT_S = 2 * support.PATIENCE_S


def read(credentials, name):
    with open(os.path.join(credentials, name), "rb") as file:
        return file.read()


class GrpcClient:
    """Has one connection of its own. By default, gRPC shares a connection between channels."""

    OPTIONS = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", -1),
               ("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0)]

    def __init__(self, member, credentials=None):
        if credentials:
            tls = grpc.ssl_channel_credentials(*(read(credentials, n) for n in ("ca.crt", "client.key", "client.crt")))
            self.channel = grpc.secure_channel(member.target, tls,
                                               self.OPTIONS + [("grpc.ssl_target_name_override", "localhost")])
        else:
            self.channel = grpc.insecure_channel(member.target, self.OPTIONS)

    def call(self, method, request):
        """Returns the response in wire format."""
        return self.channel.unary_unary("/etcdserverpb." + method)(request.SerializeToString(), timeout=TIMEOUT_S)

    @staticmethod
    def parse(body, response):
        return response.FromString(body)

    def close(self):
        self.channel.close()


class JsonClient:
    """Has one HTTP/1.1 connection for each thread."""

    def __init__(self, member, credentials=None):
        self.target, self.context, self.connections = member.target, None, {}
        if credentials:
            self.context = ssl.create_default_context(cafile=os.path.join(credentials, "ca.crt"))
            self.context.load_cert_chain(*(os.path.join(credentials, name) for name in ("client.crt", "client.key")))

    def connection(self):
        thread = threading.get_ident()
        if thread not in self.connections:
            self.connections[thread] = (
                http.client.HTTPSConnection(self.target, timeout=TIMEOUT_S, context=self.context) if self.context
                else http.client.HTTPConnection(self.target, timeout=TIMEOUT_S))
        return self.connections[thread]

    def call(self, method, request):
        """Returns the response as JSON."""
        connection = self.connection()
        connection.request("POST", JSON_PATHS[method], to_json(request), {"Content-Type": "application/json"})
        response = connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise http.client.HTTPException("%d %s" % (response.status, body.decode()))
        return body

    @staticmethod
    def parse(body, response):
        return json_format.Parse(body, response())

    def close(self):
        for connection in self.connections.values():
            connection.close()


class ZeromqClient:
    """Has one session, through the Python package."""

    def __init__(self, member, credentials=None):
        sources = os.path.join(support.ROOT, "client", "python", "src")
        sys.path.insert(0, sources)
        import quoral
        sys.path.remove(sources)
        self.client = quoral.Client(member.native, TIMEOUT_S, dial_timeout=TIMEOUT_S, heartbeat=support.PATIENCE_S / 3,
                                    credentials=credentials)

    def call(self, method, request):
        """Returns the response in wire format. Reads are not marked as such, so that the client retries nothing."""
        return self.client.call("etcdserverpb." + method, request.SerializeToString())

    parse = staticmethod(GrpcClient.parse)

    def close(self):
        self.client.close()


CLIENTS = {"gRPC": GrpcClient, "JSON": JsonClient, "ZeroMQ": ZeromqClient}


def to_json(request):
    return json_format.MessageToJson(request, preserving_proto_field_name=True, indent=0).encode()
