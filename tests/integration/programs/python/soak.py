"""The programs that deployment/test_soak.py adds to the container guide's project. The first argument names one.

Each prints one JSON array per result. The servers and `call` know nothing of Quoral.
"""

import http.server
import itertools
import json
import os
import queue
import sys
import threading
import time
import urllib.request

import zmq

PREFIX = "/config/"
END = b"end"  # the test writes this value last
KEYS = 100
PAUSE_S = 0.2
JOB_S = 0.05  # so that deployments meet running jobs
TIMEOUT_S = 30


def report(*fields):
    os.write(sys.stdout.fileno(), json.dumps(fields).encode() + b"\n")  # threads must not mix their lines


def connect():
    import quoral
    return quoral.Client(timeout=TIMEOUT_S)


def write():
    """Writes each number once."""
    import quoral
    with connect() as client:
        for number in itertools.count():
            try:
                report("acknowledged", number, client.put(PREFIX + str(number % KEYS), "%0200d" % number).revision)
            except quoral.Error as error:
                report("unknown" if error.may_have_happened else "refused", number, str(error))
            time.sleep(PAUSE_S)


def report_changes(changes):
    report("ready")
    for change in changes:
        if change.kv.value == END:
            break
        report("change", int(change.kv.value), change.kv.mod_revision)
    report("end")


def watch():
    with connect() as client, client.watch_all(PREFIX, revision=1) as changes:
        report_changes(changes)


def cache():
    changes = queue.SimpleQueue()
    with connect() as client, client.prefix(PREFIX, changes.put) as keys:
        keys.wait()
        report_changes(iter(changes.get, None))


class Echo(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        time.sleep(JOB_S)
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, *_):
        pass


def serve(address):
    if address.startswith("http:"):
        http.server.ThreadingHTTPServer(("127.0.0.1", int(address.rpartition(":")[2])), Echo).serve_forever()
    socket = zmq.Context.instance().socket(zmq.REP)
    socket.bind(address)
    while True:
        body = socket.recv()
        time.sleep(JOB_S)
        socket.send(body)


def call_repeatedly(service, request):
    """Makes ten calls, and stops at the first failure, after which a REQ socket is unusable."""
    for _ in range(10):
        time.sleep(PAUSE_S)
        body, start = os.urandom(1000), time.monotonic()
        try:
            if request(body) != body:
                raise OSError("the reply belongs to another request")
        except (OSError, zmq.ZMQError) as error:
            report("failed", service, "%s %s" % (time.strftime("%T"), error))
            return
        report("replied", service, round(time.monotonic() - start, 3))


def call_forever(service, address):
    def post(body):
        with urllib.request.urlopen(address, body, TIMEOUT_S) as response:
            return response.read()

    while address.startswith("http:"):
        call_repeatedly(service, post)
    while True:  # new connections show whether the bridge frees the old ones
        with zmq.Context.instance().socket(zmq.REQ) as socket:
            socket.linger, socket.rcvtimeo = 0, 1000 * TIMEOUT_S
            socket.connect(address)
            call_repeatedly(service, lambda body: socket.send(body) or socket.recv())


def call(*upstreams):
    for upstream in upstreams:
        threading.Thread(target=call_forever, args=upstream.split("="), daemon=True).start()
    threading.Event().wait()


if __name__ == "__main__":
    {program.__name__: program for program in (write, watch, cache, serve, call)}[sys.argv[1]](*sys.argv[2:])
