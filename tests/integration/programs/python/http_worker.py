#!/usr/bin/python3
"""An HTTP server that answers with its name, for test_service_render.py.

    http_worker.py NAME PORT

It creates the file NAME.listening when it accepts connections. SIGTERM means that it has drained: it then listens a
little longer, and prints how many requests arrived late.
"""

import http.server
import os
import pathlib
import signal
import sys
import threading
import time

ANSWER_S = 0.05
LATE_S = 0.5


class Answer(http.server.BaseHTTPRequestHandler):
    count = 0

    def do_GET(self):
        Answer.count += 1
        time.sleep(ANSWER_S)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(sys.argv[1].encode())

    def log_message(self, *_):
        pass


def main():
    http.server.ThreadingHTTPServer.request_queue_size = 100
    server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Answer)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    threading.Thread(target=server.serve_forever, daemon=True).start()
    listening = pathlib.Path(sys.argv[1] + ".listening")
    listening.touch()
    signal.sigwait([signal.SIGTERM])
    before = Answer.count
    time.sleep(LATE_S)
    os.unlink(listening)
    print("answered %d, late %d" % (before, Answer.count - before), flush=True)


if __name__ == "__main__":
    main()
