#!/usr/bin/python3
"""An instance of a service, as service_worker.c, with the Python client. For test_services.py.

It answers requests over TCP, one per connection, and leaves on SIGTERM without failing any.

    service_worker.py INSTANCE PORT ENDPOINTS SERVICE

A request is a line "NUMBER MILLISECONDS"; the answer, after that time, is "INSTANCE NUMBER". Once nobody chooses this
instance any more, every request that there will be has a connection, if only in the queue of the kernel: those are
answered, then it ends. With its first answer it prints "asked".
"""

import signal
import socket
import sys
import threading
import time

import quoral

DRAIN_S = 60


class Worker:
    def __init__(self, instance, port):
        self.instance, self.answered, self.lock = instance, 0, threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", port), backlog=1000)
        self.threads = []

    def answer(self, connection):
        with connection:
            number, milliseconds = connection.makefile().readline().split()
            time.sleep(int(milliseconds) / 1000)
            connection.sendall(b"%s %s\n" % (self.instance.encode(), number.encode()))
        with self.lock:
            self.answered += 1
            if self.answered == 1:
                print("asked", flush=True)

    def accept(self):
        connection, _ = self.listener.accept()
        connection.settimeout(None)
        thread = threading.Thread(target=self.answer, args=(connection,))
        thread.start()
        self.threads = [other for other in self.threads if other.is_alive()] + [thread]

    def serve(self, service):
        self.listener.settimeout(0.05)
        while service.state != quoral.ServiceState.GONE:
            try:
                self.accept()
            except socket.timeout:
                pass
        self.listener.setblocking(False)
        try:
            while True:  # what is in the queue has been chosen before
                self.accept()
        except BlockingIOError:
            self.listener.close()
        for thread in self.threads:
            thread.join()


def main():
    name, port, endpoints, service_name = sys.argv[1:]
    worker = Worker(name, int(port))
    with quoral.Client(endpoints) as client:
        service = client.service(service_name, "127.0.0.1:" + port, instance=name, ttl=5)
        signal.signal(signal.SIGTERM, lambda *_: service.drain(DRAIN_S))
        worker.serve(service)
    print("answered %d" % worker.answered)


if __name__ == "__main__":
    main()
