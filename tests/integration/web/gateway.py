"""Plain HTTP requests to a member, and calls through its JSON gateway."""

import base64
import json
import urllib.error
import urllib.request

from harness import support


def fetch(member, path, body=None, headers=None):
    """Returns (status, headers, text). It is a POST if there is a body."""
    request = urllib.request.Request(member.url + path, body, headers or {})
    try:
        response = urllib.request.urlopen(request, timeout=support.PATIENCE_S)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.headers, response.read().decode()


def post(member, path, request, token=None):
    """Returns the parsed response of a call that must succeed."""
    status, _, text = fetch(member, "/v3/" + path, json.dumps(request).encode(), token and {"Authorization": token})
    assert status == 200, "%s: %s" % (path, text)
    return json.loads(text)


def to64(text):
    return base64.b64encode(text.encode()).decode()


def put(member, key, value, lease=0):
    """Returns the new revision."""
    return int(post(member, "kv/put", {"key": to64(key), "value": to64(value), "lease": lease})["header"]["revision"])


def get(member, key):
    """Returns the value, or None if the key does not exist."""
    kvs = post(member, "kv/range", {"key": to64(key)}).get("kvs")
    return base64.b64decode(kvs[0].get("value", "")).decode() if kvs else None


def grant(member, ttl):
    return int(post(member, "lease/grant", {"TTL": ttl})["ID"])
