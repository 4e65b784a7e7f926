"""The same pages in every version of HTTP, with TLS and without, to clients of different makes.

    http_versions.py --server build/release/quorald
"""

import http.client
import re
import shutil
import socket
import subprocess

from harness import support

CHECKS = [0]

VERSIONS = {
    "http/1.0": ["--http1.0"],
    "http/1.1": ["--http1.1"],
    "h2c": ["--http2-prior-knowledge"],
    "http/1.1 by ALPN": ["--http1.1", "-k"],
    "h2 by ALPN": ["--http2", "-k"],
}
REQUESTS = [
    ["/health"], ["/livez?verbose"], ["/readyz/non_learner"], ["/version"], ["/nothing"], ["-I", "/readyz"],
    ["-X", "POST", "/health"], ["-X", "OPTIONS", "/v3/kv/range"], ["-d", "x" * 1000, "/metrics/"],
    ["--data-binary", "@BODY", "/version"], ["-H", "Transfer-Encoding: chunked", "-d", "x" * 9000, "/livez"],
]


def check(condition, text):
    CHECKS[0] += 1
    if not condition:
        support.fail(text)


def curl(server, version, arguments):
    """(version spoken, status, headers that do not belong to one version, body)"""
    scheme = "https" if "ALPN" in version else "http"
    arguments = [a.replace("BODY", server.data_dir + "/../body") for a in arguments]
    if not version.startswith("http/1.1"):  # others have no such field
        arguments = [a for a in arguments if a not in ("-H", "Transfer-Encoding: chunked")]
    command = ["curl", "-sS", "-i", "--max-time", str(support.PATIENCE_S), "-H", "Expect:"]
    command += VERSIONS[version] + arguments[:-1]
    url = "%s://%s%s" % (scheme, server.target, arguments[-1])
    out = subprocess.run(command + [url], stdout=subprocess.PIPE, check=True).stdout
    head, _, body = out.partition(b"\r\n\r\n")
    lines = head.decode().split("\r\n")
    headers = sorted(line.lower() for line in lines[1:]
                     if line.lower().split(":")[0] not in ("connection", "date", "transfer-encoding"))
    return lines[0].split()[0], int(lines[0].split()[1]), headers, body


def compare_versions(server):
    for arguments in REQUESTS:
        answers = {version: curl(server, version, arguments) for version in VERSIONS}
        expected = answers["http/1.1"]
        for version, answer in answers.items():
            check(answer[1:] == expected[1:],
                  "%.90s in %s: %s, in HTTP/1.1 %s" % (arguments, version, answer, expected))
            check((answer[0] == "HTTP/2") == version.startswith("h2"), "%s is answered in %s" % (version, answer[0]))


def keep_connection(server):
    """Python's client: one connection for many requests, with bodies of both kinds."""
    connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=support.PATIENCE_S)
    connection.connect()
    port = connection.sock.getsockname()[1]
    for i in range(30):
        body = [None, b"x" * 1000, iter([b"a" * 100, b"b" * 5000])][i % 3]
        connection.request("POST" if body else "GET", "/metrics", body=body, headers={"Accept-Encoding": "gzip"})
        answer = connection.getresponse()
        check(answer.status == 200 and len(answer.read()) > 1000, "/metrics: %d" % answer.status)
        check(connection.sock and connection.sock.getsockname()[1] == port, "the connection was closed")
    connection.close()


def pipeline(server):
    """Answers in order, also when they take different times; the last one ends the connection."""
    with socket.create_connection(("127.0.0.1", server.client_port), timeout=support.PATIENCE_S) as connection:
        paths = ["/health", "/nothing", "/readyz", "/version"] * 5
        connection.sendall(b"".join(b"GET %s HTTP/1.1\r\nHost: x\r\n\r\n" % path.encode() for path in paths) +
                           b"GET /livez HTTP/1.0\r\n\r\n")
        text = b"".join(iter(lambda: connection.recv(65536), b"")).decode()
    statuses = [int(status) for status in re.findall(r"HTTP/1\.1 (\d+) ", text)]
    check(statuses == [200, 404, 200, 200] * 5 + [200], "pipelined requests: %s" % statuses)


def load(server):
    """h2load: pages in both versions, many at a time."""
    if not shutil.which("h2load"):
        print("h2load is not installed: no load")
        return
    for options in (["-m", "20"], ["--h1"], ["-m", "20", "--tls"]):
        scheme = "https" if "--tls" in options else "http"
        out = subprocess.run(["h2load", "-n", "2000", "-c", "4"] + [o for o in options if o != "--tls"] +
                             ["%s://%s/health" % (scheme, server.target)], stdout=subprocess.PIPE, check=True).stdout
        check(b" 2000 succeeded, 0 failed, 0 errored" in out, out.decode())


def main():
    options = support.parse(support.arguments(__doc__.splitlines()[0]))
    if not shutil.which("curl"):
        support.skip("curl is not installed")
    directory = support.scratch("http-versions", in_memory=True)
    server = support.Server(options.server, directory + "/data", extra=["--auto-tls"])
    command = server.command
    server.command = lambda: [
        "--listen-client-urls=http://%s,https://%s" % (server.target, server.target)
        if argument.startswith("--listen-client-urls=") else argument for argument in command()]
    with open(directory + "/body", "w", encoding="utf-8") as body:
        body.write("x" * 200000)
    server.start()
    for part in (compare_versions, keep_connection, pipeline, load):
        part(server)
    server.stop()
    shutil.rmtree(directory)
    support.count("HTTP: %d checks passed" % CHECKS[0])


if __name__ == "__main__":
    main()
