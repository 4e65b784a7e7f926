"""An application for Gunicorn, uWSGI and Celery that creates its client, cache, pool and lock on import."""

import functools
import os
import threading

import quoral

client = quoral.Client(timeout=60)


@functools.cache
def objects():
    return client.prefix("/app/config/").wait(), client.pool("upper")


if not os.environ.get("ONLY_CLIENT"):
    objects()
    client.lock("/app/lock", ttl=3600).__enter__()

if os.environ.get("CLOSED_CLIENT"):
    with quoral.Client(timeout=60) as closed:
        closed.get("/app/config/color")

if os.environ.get("BUSY"):  # a client's thread always holds the GIL or waits for it
    def spin(*_):
        is_spinning.set()
        while True:
            pass

    is_spinning = threading.Event()
    quoral.Client(timeout=60).prefix("/app/config/", on_change=spin)
    is_spinning.wait()


def work(value):
    config, pool = objects()
    config["/app/config/color"]  # the first read must not find an empty cache
    config.wait(client.put("/app/config/color", value).revision)
    return "%d %s" % (os.getpid(), pool.request(config["/app/config/color"]).decode())


def application(environ, start_response):
    start_response("200 OK", [])
    try:
        return [work(environ["QUERY_STRING"]).encode()]
    except quoral.Error as error:
        return [error.text.encode()]


if folder := os.environ.get("BROKER_FOLDER"):
    import celery

    app = celery.Celery("preloaded_app", broker="filesystem://")
    app.conf.broker_transport_options = {"data_folder_in": folder, "data_folder_out": folder}

    @app.task
    def task(value):
        client.put("/app/results/" + value, work(value))
