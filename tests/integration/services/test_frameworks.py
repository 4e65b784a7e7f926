"""Other frameworks' services in DNS and Prometheus targets, and ours in etcd's gRPC resolver
(docs/guides/discovery.md). go-zero and naming/endpoints are the real libraries (tests/reference/frameworks). Kratos's
values are written from registry/registry.go in its source."""

import json
import os
import re
import signal

import grpc
import pytest

from harness import manual, support
from harness.client import rpc
from harness.program import Program
from harness.support import wait_until
from services.test_find_services import HOSTS, Dig, Registry, output, start_daemon, write

PAGE = os.path.join(support.ROOT, "docs", "guides", "discovery.md")
NGINX_SERVER = """
server {
    listen 127.0.0.1:8000 http2;
    location / {
        resolver 127.0.0.1:8053;
        set $user user.rpc.service.quoral:8080;
        grpc_pass $user;
    }
}
"""


def example(language):
    return next(code for _, found, code in dict(manual.sections(PAGE))["Go frameworks"] if found == language)


@pytest.fixture
def registry(build, new_member):
    return Registry(build, new_member, support.free_ports(1)[0])


def put_kratos(registry, name, instance, host, version):
    value = {"id": instance, "name": name, "version": version, "metadata": None,
             "endpoints": ["grpc://%s:9000" % host, "http://%s:8000" % host]}
    registry.client.put("/microservices/%s/%s" % (name, instance), json.dumps(value))


def attach_to_a_short_lease(client, keys):
    """One lease makes the keys expire together. Returns nothing if it has expired before the write."""
    lease = client.grant(1)
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, ignore_value=True, lease=lease)) for key in keys]
    try:
        return client.call("KV/Txn", rpc.TxnRequest(success=puts))
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.NOT_FOUND
        return None


@manual.sandboxed
def test_an_unchanged_go_zero_service_is_reached_through_dns_and_nginx(go, build, new_member):
    support.need_programs("nginx")
    support.need_root("nginx")
    manual.enter_sandbox()
    member = new_member("--listen-dns=127.0.0.1:8053", "--dns-ttl=1s", zeromq=True)
    settings = example("yaml").replace("127.0.0.1:2379", member.target)
    servers = [Program(go, "go-zero", write(host + ".yaml", settings.replace("127.0.0.1:8080", host + ":8080")))
               for host in HOSTS]
    newcomer = manual.Newcomer(build.programs)
    newcomer.environment["ETCDCTL_ENDPOINTS"] = member.target
    add, look_up = manual.commands(example("sh"))
    newcomer.run(add)
    wait_until("both instances are in DNS", lambda: sorted(newcomer.run(look_up).split()) == HOSTS)

    configuration = ("daemon off;\nmaster_process off;\nerror_log stderr;\npid nginx.pid;\nevents {}\n"
                     "http {\naccess_log off;\n%s}\n" % NGINX_SERVER)
    start_daemon("nginx", "-p", os.getcwd(), "-e", "stderr", "-c", write("nginx.conf", configuration))
    answers = set()
    wait_until("nginx has reached both instances", lambda: answers.add(output(go, "call", "127.0.0.1:8000").strip())
               or answers >= {host + ":8080" for host in HOSTS})

    servers[0].signal(signal.SIGTERM)
    Dig("127.0.0.1", 8053).wait_for(HOSTS[1:], "user.rpc.service.quoral")


def test_instances_of_naming_endpoints_come_and_go(go, registry):
    registry.client.put("/service-layouts/apps/", "endpoints")
    server = Program(go, "register", registry.member.url, "apps/shop/cart", "one")
    address = server.expect(r"^(\S+:\d+)\n")[1]
    registry.dig.wait_for(["0 1 %s one.shop.cart.service.quoral." % address.split(":")[1]],
                          "shop.cart.service.version-2.zone-a.filter.quoral", "SRV")
    assert registry.targets("/shop.cart") == (200, [address])
    server.signal(signal.SIGTERM)
    assert server.wait() == 0
    wait_until("the service is gone", lambda: registry.dig.status("shop.cart.service.quoral") == "NXDOMAIN")


def test_the_grpc_resolver_of_etcd_finds_our_instances(go, build, new_member):
    member = new_member(zeromq=True)
    with open(PAGE, encoding="utf-8") as page:
        caller = Program(go, "resolve", member.url, re.search("`(etcd:/.*?)`", page.read())[1])
    for scheme in ("", "tcp://"):
        address = Program(go, "serve").expect(r"^(\S+:\d+)\n")[1]
        Program(build.ctl, "service", "run", "--native-endpoints=" + member.native, "--name=resize",
                "--addr=" + scheme + address, "--", "sleep", "600")
        wait_until("a call reaches " + address, lambda: caller.say("\n") or caller.expect(r"^(.+)\n")[1] == address)


def test_the_grpc_resolver_of_etcd_calls_only_ready_instances(go, build, new_member):
    member = new_member(zeromq=True)
    service = [build.ctl, "--native-endpoints=" + member.native, "service"]
    caller = Program(go, "resolve", member.url, "etcd:////services/resize")
    a, b = (Program(go, "serve").expect(r"^(\S+:\d+)\n")[1] for _ in "ab")

    def wait_for_callees(*addresses):
        def calls():
            caller.say("\n" * 20)
            return {caller.expect(r"^(.+)\n")[1] for _ in range(20)}

        wait_until("the calls reach %s" % (addresses,), lambda: calls() == set(addresses))

    for name, address in ("a", a), ("b", b):
        Program(*service, "register", "--name=resize", "--instance=" + name, "--addr=" + address, "--ttl=4",
                "--drain=1h")
    wait_for_callees(a, b)
    wait_until("a is paused", lambda: Program(*service, "pause", "resize", "a").wait() == 0)
    wait_for_callees(b)
    wait_until("b drains", lambda: Program(*service, "drain", "resize", "b").wait() == 0)
    wait_until("a has resumed", lambda: Program(*service, "resume", "resize", "a").wait() == 0)
    wait_for_callees(a)


def test_the_setting_applies_at_once_and_survives_a_restart_after_compaction(registry):
    dig, client = registry.dig, registry.client
    put_kratos(registry, "web", "k1", "127.0.2.1", "v1.2")
    client.put("/service-layouts//microservices/", "kratos")
    client.put("/service-layouts//microservices/web/", "go-zero")  # it overlaps, so it has no effect
    dig.wait_for(HOSTS + ["127.0.2.1"], "web.service.quoral")
    assert dig.short("web.service.version-v1-2.filter.quoral", "SRV") == ["0 100 8000 k1.web.service.quoral."]
    client.compact(client.put("other"))
    for i in range(3):
        put_kratos(registry, "lost", "k%d" % i, "127.0.3.%d" % i, "")
    wait_until("the keys have a lease",
               lambda: attach_to_a_short_lease(client, [b"/microservices/lost/k%d" % i for i in range(3)]))
    suspects = ["1 100 8000 k%d.lost.service.quoral." % i for i in range(3)]
    dig.wait_for(suspects, "lost.service.quoral", "SRV")
    registry.restart()
    wait_until("the directory is loaded", lambda: dig.status("web.service.quoral") == "NOERROR")
    assert dig.short("web.service.quoral") == HOSTS + ["127.0.2.1"]
    assert dig.short("lost.service.quoral", "SRV") == suspects
    registry.ctl("del", "--prefix", "/service-layouts/")
    dig.wait_for(HOSTS, "web.service.quoral")
    assert dig.status("lost.service.quoral") == "NXDOMAIN"


def test_targets_need_permission_on_the_setting_and_on_the_keys(registry):
    ours = [host + ":8080" for host in HOSTS]
    put_kratos(registry, "web", "k1", "127.0.2.1", "v1")
    registry.client.put("web/7", "127.0.2.2:1")
    registry.client.put("/service-layouts//microservices/", "kratos")
    registry.client.put("/service-layouts/web/", "go-zero")
    wait_until("all are listed", lambda: len(registry.targets("/web")[1]) == 4)
    registry.enable_authentication()
    for prefix, expected in (("/microservices/web/", ours), ("/service-layouts/", ours + ["127.0.2.1:8000"]),
                             ("web/", ["127.0.2.2:1"] + ours + ["127.0.2.1:8000"])):
        registry.ctl("--user=root:pw", "role", "grant-permission", "watcher", "read", prefix, "--prefix")
        assert registry.targets("/web", "-u", "prom:secret") == (200, expected)
