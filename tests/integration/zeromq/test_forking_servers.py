"""A Python client, cache and pool that were created on import work in the children of Gunicorn, uWSGI and Celery."""

import http.client
import os
import signal
import socket
import sys

import pytest

from harness import resources, support
from harness.program import PYTHON_PROGRAMS, Program, python_program
from harness.public_api import run

WORKER = "import quoral; quoral.Client(timeout=60).serve('upper', bytes.upper, bind='tcp://127.0.0.1:*')"
COLORS = ["red", "green", "blue", "white", "black"]
# Each worker exits after one request, so these servers keep forking while the parent's threads run.
GUNICORN = "gunicorn --preload --workers=2 --max-requests=1 --timeout=0 --bind=fd://{} preloaded_app"
UWSGI = ("uwsgi_python3 --master --processes=2 --max-requests=1 --min-worker-lifetime=0 "
         "--http-socket=fd://{} --module=preloaded_app")
WITH_HOOKS = UWSGI + " --py-call-uwsgi-fork-hooks"


@pytest.fixture
def app(quoral, new_cluster):
    """Returns a client with the application's credential."""
    cluster = new_cluster(secret=True, join=True, size=1)
    cluster.create("web", "--readwrite", "/app/", "--serve", "upper", "--call", "upper")
    python_program("")
    os.environ.update(cluster.environment("web"), QUORAL_SECURE_WORKERS="true",
                      QUORAL_NATIVE_ENDPOINTS=cluster.native.replace("127.0.0.1", "localhost"),
                      PYTHONPATH=os.environ["PYTHONPATH"] + ":" + PYTHON_PROGRAMS)
    Program(sys.executable, "-c", WORKER)
    with quoral.Client(timeout=support.PATIENCE_S) as client:
        client.put("/app/config/color", "none")
        yield client


def start(command, **options):
    server = support.spawn(command, start_new_session=True, **options)
    resources.defer(os.killpg, server.pid, signal.SIGKILL)


def serve(command):
    support.need_programs(command.split()[0])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        start(command.format(listener.fileno()).split(), pass_fds=[listener.fileno()])
        return listener.getsockname()


def responses(command):
    address = serve(command)
    for color in COLORS:
        connection = http.client.HTTPConnection(*address, timeout=support.PATIENCE_S)
        connection.request("GET", "/?" + color)
        yield connection.getresponse().read().decode()
        connection.close()


def check(app, results, locks=1):
    processes, values = zip(*(result.split(" ", 1) for result in results))
    assert list(values) == [color.upper() for color in COLORS]
    assert len(set(processes)) > 1
    assert len(app.get_all("/app/lock/")) == locks, "workers that exit must leave the parent's lock alone"


@pytest.mark.parametrize("command", [GUNICORN, *(pytest.param(command, marks=pytest.mark.hunt) for command in (
    WITH_HOOKS + " --enable-threads", WITH_HOOKS + " --threads=2"))], ids=["gunicorn", "uwsgi", "uwsgi-threads"])
def test_web_servers(app, command):
    check(app, responses(command))


@pytest.mark.hunt
@pytest.mark.usefixtures("app")
def test_uwsgi_without_threads_gets_the_remedy():
    os.environ["BUSY"] = "1"
    for response in responses(UWSGI):
        assert response.endswith("start uWSGI with --enable-threads")


@pytest.mark.hunt
@pytest.mark.parametrize("flags", ["--enable-threads", "--threads=2 --cheaper=1"])
def test_uwsgi_forks_while_the_clients_thread_is_busy(app, tmp_path, flags):
    os.environ["BUSY"], log = "1", tmp_path / "log"
    check(app, responses("%s %s --logto=%s" % (UWSGI, flags, log)))
    assert "can hang" not in log.read_text()


@pytest.mark.hunt
@pytest.mark.parametrize("flag", ["--mule", "--mount=/other=wsgiref.simple_server:demo_app"])
def test_uwsgi_gets_no_fork_hooks_that_would_crash_it(app, tmp_path, flag):
    os.environ["ONLY_CLIENT"], log = "1", tmp_path / "log"
    os.environ["CLOSED_CLIENT"] = "1"
    check(app, responses("%s --enable-threads %s --logto=%s" % (UWSGI, flag, log)), locks=0)
    assert "Segmentation" not in log.read_text()
    assert log.read_text().count("can hang") == 1, "only the parent warns, because no thread runs when it forks"


@pytest.mark.hunt
def test_uwsgi_workers_log_the_remedy_if_a_process_can_hang(app, tmp_path):
    log = tmp_path / "log"
    check(app, responses("%s --enable-threads --spooler=%s --logto=%s" % (UWSGI, tmp_path, log)))
    assert log.read_text().count("--enable-threads and --lazy-apps") > len(COLORS)


@pytest.mark.hunt
def test_celery(app, tmp_path, monkeypatch):
    support.need_module("celery")
    os.environ["BROKER_FOLDER"] = str(tmp_path)
    monkeypatch.chdir(tmp_path)
    send = ("import celery, sys; app = celery.Celery(broker='filesystem://')\n"
            "app.conf.broker_transport_options = {'data_folder_in': '.', 'data_folder_out': '.'}\n"
            "for color in sys.argv[1:]: app.send_task('preloaded_app.task', [color])")
    run(sys.executable, "-c", send, *COLORS)
    start([sys.executable, "-m", "celery", "-A", "preloaded_app", "worker", "--concurrency=1",
           "--max-tasks-per-child=3"])
    support.wait_until("all tasks have run", lambda: len(app.get_all("/app/results/")) == len(COLORS))
    check(app, [app.get("/app/results/" + color).text for color in COLORS])
