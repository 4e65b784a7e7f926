"""What a member serves to the console's pages, checked without a browser."""

import json
import re

import pytest

from web.gateway import fetch, get, put, to64


@pytest.mark.smoke
def test_console_is_served_and_is_read_only_by_default(member):
    status, headers, text = fetch(member, "/")
    assert status == 200 and "<title>Quoral</title>" in text and headers["Content-Security-Policy"]
    wanted, served = set(re.findall(r'"console/([\w.]+)"', text)), set()
    while wanted - served:
        name = min(wanted - served)
        status, headers, text = fetch(member, "/console/" + name)
        assert status == 200 and text, name
        assert name.endswith(".js") == ("javascript" in headers["Content-Type"]), name
        served.add(name)
        wanted.update(re.findall(r"'\./(\w+\.js)'", text))
    assert {"console.css", "app.js", "view.js", "diff.js"} <= served

    put(member, "key", "value")
    from_page = {"Origin": member.url, "Sec-Fetch-Site": "same-origin"}
    request = json.dumps({"key": to64("key")}).encode()
    status, _, text = fetch(member, "/v3/kv/range", request, from_page)
    assert status == 200 and to64("value") in text
    status, _, text = fetch(member, "/v3/kv/put", request, from_page)
    assert status == 403 and "read-only" in text
    assert get(member, "key") == "value"
