"""The Python workers and callers of timing_pool_targets.py. `serve`, `paced` and `pool` are those of pool_load.c.

    pool_load.py grpc-serve                            a grpcio echo server; prints its address
    pool_load.py grpc ADDRESS IN_FLIGHT BYTES SECONDS  its caller

`pool` and `grpc` print only their requests per second. They use blocking calls for one in flight, otherwise futures.
"""

import collections
import concurrent.futures
import functools
import random
import sys
import time

import quoral

SERVICE = "echo"
WARM_UP_S = 0.2
SLOW = 100


def serve(endpoints):
    def handle(body, job_us=None):
        if job_us:
            time.sleep(int(job_us) / 1e6)
        return body

    quoral.Client(endpoints).serve(SERVICE, handle, bind="tcp://127.0.0.1:*")


def paced(endpoints, *numbers):
    rate, job_us, timeout_ms, slow_at, seconds = map(float, numbers)
    lines, futures = [], []

    def record(sent_at, future):
        if not future.exception():
            lines.append("%f %f" % (time.monotonic() - start, time.monotonic() - sent_at))

    with quoral.Client(endpoints) as client, client.pool(SERVICE, announce=False) as pool:
        pool.request(b"", 60)
        input("ready\n")
        due = start = time.monotonic()
        while (due := due + random.expovariate(rate)) < start + seconds:
            time.sleep(max(due - time.monotonic(), 0))
            is_slow, sent_at = len(futures) % SLOW == slow_at, time.monotonic()
            future = pool.submit([b"", b"%d" % (job_us * (SLOW if is_slow else 1))], timeout_ms / 1000)
            if not is_slow:
                future.add_done_callback(functools.partial(record, sent_at))
            futures.append(future)
        concurrent.futures.wait(futures)
    print("\n".join(lines))


def print_rate(call, submit, in_flight, size, seconds):
    body = b"x" * int(size)
    call(body)
    futures = collections.deque(submit(body) for _ in range(int(in_flight) - 1))
    for duration in (WARM_UP_S, float(seconds)):
        start, count = time.monotonic(), 0
        while (elapsed := time.monotonic() - start) < duration:
            if futures:
                futures.append(submit(body))
            assert (futures.popleft().result() if futures else call(body)) == body
            count += 1
    print(count / elapsed)
    for future in futures:
        future.result()


def call_pool(endpoints, in_flight, *rest):
    with quoral.Client(endpoints) as client, client.pool(SERVICE, announce=False, in_flight=int(in_flight)) as pool:
        print_rate(pool.request, pool.submit, in_flight, *rest)


def serve_grpc():
    import grpc

    echo = grpc.method_handlers_generic_handler(SERVICE, {"Echo": grpc.unary_unary_rpc_method_handler(lambda x, _: x)})
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1), [echo])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    print("127.0.0.1:%d" % port, flush=True)
    server.wait_for_termination()


def call_grpc(address, *rest):
    import grpc

    with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        echo = channel.unary_unary("/%s/Echo" % SERVICE)
        print_rate(echo, echo.future, *rest)


if __name__ == "__main__":
    MODES = {"serve": serve, "paced": paced, "pool": call_pool, "grpc-serve": serve_grpc, "grpc": call_grpc}
    MODES[sys.argv[1]](*sys.argv[2:])
