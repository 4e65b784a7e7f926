"""Follows docs/guides/discovery.md#websites-and-streams with Debian's HAProxy, nginx and Django."""

import json
import pathlib
import re
import signal
import urllib.parse
import urllib.request

import pytest

from harness import manual, support
from services.test_service_render import PAGE, PROXIES, STARTS, follow_page, prepare_machine, request

pytestmark = pytest.mark.hunt

PASSWORD = "correct-horse"
# The stream ends only after the test has read its first event, so a proxy that buffers it makes the test fail.
VIEWS = r"""
import os, time
from django.http import HttpResponse, JsonResponse, StreamingHttpResponse

def events():
    yield "data: first\n\n"
    while not os.path.exists("finish"):
        time.sleep(0.5)
        yield ":\n"
    yield "data: last\n\n"

urlpatterns += [
    path("", lambda request: HttpResponse(request.META["SERVER_PORT"])),
    path("headers", lambda request: JsonResponse(dict(request.headers))),
    path("events", lambda request: StreamingHttpResponse(events(), content_type="text/event-stream")),
]
"""


@pytest.fixture
def reader(build):
    support.need_root("the proxies' default configuration")
    support.need_programs("haproxy", "nginx", "gunicorn", "django-admin")
    manual.enter_sandbox()
    prepare_machine()
    reader = manual.Newcomer(manual.SCRATCH, build.programs)
    for command in STARTS:
        reader.start(command)
    return reader


def start_secured_member(reader):
    reader.run("quoralutl init 127.0.0.1")
    reader.start("quorald --join 127.0.0.1 --secret cluster.secret --data-dir data").expect(manual.SERVING)
    reader.run("quoralctl --credentials root.creds credentials create site --serve resize")
    reader.run("quoralctl --credentials root.creds credentials create proxy --call resize")


def create_project(reader):
    reader.run("django-admin startproject mysite . && python3 manage.py migrate")
    reader.run("DJANGO_SUPERUSER_PASSWORD=%s python3 manage.py createsuperuser --noinput --username alice "
               "--email alice@example.com" % PASSWORD)
    with open("mysite/urls.py", "a", encoding="utf-8") as urls:
        urls.write(VIEWS)


def start_instance(reader, port):
    ((_, _, text),) = dict(manual.sections(PAGE))["Websites and streams"]
    (command,) = manual.commands(text)
    return reader.start("env QUORAL_CREDENTIALS=site.creds " + command.replace("9001", port))


def wait_for_instance(port):
    for name, proxy in PROXIES.items():
        support.wait_until("%s reaches port %s" % (name, port), lambda proxy=proxy: request(proxy) == (200, port))


class Browser:
    """Keeps cookies, follows redirects, and sends the Origin header that Django compares with Host."""

    def __init__(self, origin):
        self.origin = origin
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor)
        self.opener.addheaders = [("Origin", origin)]

    def open(self, url, body=None):
        return self.opener.open(urllib.parse.urljoin(self.origin, url), body, timeout=support.PATIENCE_S)

    def log_in(self):
        with self.open("/admin/") as form:
            token = re.search(r'name="csrfmiddlewaretoken" value="(\w+)"', form.read().decode())[1]
        fields = {"csrfmiddlewaretoken": token, "username": "alice", "password": PASSWORD}
        with self.open(form.url, urllib.parse.urlencode(fields).encode()) as page:
            assert page.url == self.origin + "/admin/"

    def is_logged_in(self):
        with self.open("/admin/") as page:
            return b"alice" in page.read()


@manual.sandboxed
def test_login_and_event_stream_outlast_a_change_of_instances(reader):
    start_secured_member(reader)
    create_project(reader)
    old = start_instance(reader, "9001")
    reader.run("export QUORAL_CREDENTIALS=proxy.creds")
    follow_page(reader)
    wait_for_instance("9001")

    browsers = [Browser(origin) for origin in re.findall(r"<(\S+)/admin/>", pathlib.Path(PAGE).read_text("utf-8"))]
    assert len(browsers) == len(PROXIES)
    for browser in browsers:
        browser.log_in()
    streams = [browser.open("/events") for browser in browsers]
    for stream in streams:
        assert stream.readline() == b"data: first\n"

    start_instance(reader, "9002")
    wait_for_instance("9002")
    pathlib.Path("finish").touch()
    for stream in streams:
        with stream:
            assert stream.read().endswith(b"data: last\n\n")

    old.signal(signal.SIGTERM)
    old.wait()
    assert all(browser.is_logged_in() for browser in browsers)


@manual.sandboxed
def test_client_cannot_claim_another_address_or_scheme(reader):
    start_secured_member(reader)
    create_project(reader)
    start_instance(reader, "9001")
    reader.run("export QUORAL_CREDENTIALS=proxy.creds")
    follow_page(reader)
    wait_for_instance("9001")

    claims = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "https", "X-Forwarded-Ssl": "on",
              "Forwarded": "for=192.0.2.1;proto=https"}
    for name, port in PROXIES.items():
        for claim in claims.items():
            browser = Browser("http://127.0.0.1:%d" % port)
            browser.opener.addheaders.append(claim)
            with browser.open("/headers") as page:
                seen = {key: value for key, value in json.load(page).items() if key in claims}
            assert seen == {"X-Forwarded-For": "127.0.0.1", "X-Forwarded-Proto": "http"}, (name, claim)


def serve_a_member(reader):
    """Registers a member as the instance, because its client port speaks both WebSocket and gRPC."""
    reader.start("quorald --data-dir data").expect(manual.SERVING)
    reader.start("quoralctl service register --name resize --addr 127.0.0.1:2379").expect("registered$")


@manual.sandboxed
def test_websocket_passes(reader):
    websocket = support.need_module("websocket")
    serve_a_member(reader)
    follow_page(reader)
    for name, port in PROXIES.items():
        support.wait_until(name + " is configured", lambda port=port: request(port)[0] not in (None, 502, 503))
        connection = websocket.create_connection("ws://127.0.0.1:%d/v3/watch" % port, timeout=support.PATIENCE_S)
        connection.send('{"create_request": {"key": "aw=="}}')
        assert '"created":true' in connection.recv()
        connection.close()


@manual.sandboxed
def test_grpc_passes_with_the_described_edits(reader):
    serve_a_member(reader)
    text = pathlib.Path(PAGE).read_text("utf-8").replace("}} check", "}} check proto h2")
    text = text.replace("listen 8081", "listen 8081 http2").replace("proxy_pass http://resize", "grpc_pass resize")
    manual.save("edited.md", re.sub(r"(?m)^ +proxy_.*\n", "", text))
    follow_page(reader, "edited.md")
    for name, port in PROXIES.items():
        support.wait_until(name + " listens", lambda port=port: reader.run("ss -Hltn sport = :%d" % port))
        assert reader.run("quoralctl --endpoints 127.0.0.1:%d put k v" % port) == "OK\n"
