"""Quoral accepts the certificate chains that plain OpenSSL accepts, and all but a few of those that Go accepts.

tests/reference/chains generates the chains and judges them with Go's crypto/tls. programs/judge_chains.c judges them
with Quoral's TLS sessions, and with plain libssl.
"""

import collections
import json
import os
import re
import shutil
import subprocess

import pytest

from harness import support

FIELDS = ("role", "version", "host", "allowed_name", "allowed_cn", "chain", "key", "trusted", "crl")
UNKNOWN_CA = "unknown authority"
OTHER_HOST = "certificate is valid for"
CONSTRAINT = "not authorized to sign for this name"
NEEDS_EXCEPTION = "nsCertType for email"  # the trait goOnly in traits.go

# Go refuses these. OpenSSL accepts them, and so does Quoral. Each trait maps to a part of Go's error.
ONLY_OPENSSL_ACCEPTS = {
    "issuer name in another encoding": UNKNOWN_CA,
    "issuer name in another case": UNKNOWN_CA,
    "SHA-224 signature": UNKNOWN_CA,
    "unusual PSS salt": UNKNOWN_CA,
    "root without basicConstraints": UNKNOWN_CA,
    "self-issued CA beyond the path length": "path length",
    "server gated crypto": "incompatible key usage",
    "critical nsCertType": "unhandled critical extension",
    "duplicate extension": "duplicate extension",
    "extension in BER": "invalid basic constraints",
    "large number in an extension's identifier": "malformed extension OID",
    "large number in an extended usage": "invalid extended key usages",
    "missing policy": "invalid policies",
    "missing policy in a leaf with its CA's subject": "invalid policies",
    "negative serial number": "negative serial number",
    "malformed unused certificate": "negative serial number",
    "invalid PrintableString": "invalid PrintableString",
    "malformed alternative name": "failed to parse",
    "IPv4-mapped address": "IPv4-mapped",
    "permitted range in mapped form": "IPv4-mapped",
    "excluded address in mapped form": "IPv4-mapped",
    "host with a leading dot": OTHER_HOST,
    "allowed name with a leading dot": OTHER_HOST,
    "host with a leading hyphen": OTHER_HOST,
    "address as a DNS name": OTHER_HOST,  # only in a list of allowed names
    "wildcard over an excluded name": CONSTRAINT,
    "email in an excluded subdomain": CONSTRAINT,
    "URI in an excluded subdomain": CONSTRAINT,
    "malformed name under constraints": CONSTRAINT,
    "malformed constraint": "constraint",
    "permitted subject": "unhandled critical extension",  # Go does not handle directoryName constraints
}

# Go accepts these, and Quoral refuses them as OpenSSL does. Each trait maps to a pattern for Quoral's error.
ONLY_GO_ACCEPTS = {
    "RSA key of 1024 bits": "key is too weak for OpenSSL's security level",
    "subject is not permitted": "has a subject, which is refused",
    "subject email under constraints": "has a subject, which is refused",
    "email in a permitted subdomain": 'has the name "email:',
    "URI in a permitted subdomain": 'has the name "URI:',
    "unusual time": "malformed certificate",
    "CA with an empty keyUsage": "malformed certificate",
    "leaf keyUsage for something else": "such as an empty keyUsage",
    "CA with an unreadable nsCertType": "invalid nsCertType",
    # With TLS 1.2, an ECDSA server does not even use this leaf.
    "leaf with an unreadable nsCertType": "invalid nsCertType|handshake failure",
}


@pytest.fixture(scope="module")
def generator():
    environment = dict(os.environ, GOTOOLCHAIN="local", GOFLAGS="-mod=readonly", CGO_ENABLED="0")
    version = shutil.which("go") and subprocess.run(["go", "env", "GOVERSION"], env=environment, capture_output=True,
                                                    text=True, check=False).stdout
    if not re.match(r"go1\.27\b", version or ""):
        support.missing("the comparison with crypto/x509 needs Go 1.27, whose verdicts the lists describe")
    program = os.path.join(support.scratch("chains"), "chains")
    subprocess.run(["go", "build", "-trimpath", "-buildvcs=false", "-o", program, "./chains"], env=environment,
                   cwd=os.path.join(support.ROOT, "tests", "reference"), check=True)
    return program


def classify(case, libssl_accepts, error):
    """Names the outcome for one chain. The name of a wrong outcome begins with WRONG."""
    go_accepts, accepts = not case["error"], not error
    # Traits affect each other's errors, so the lists above are matched exactly only for a trait that appears alone.
    traits, is_alone = case["traits"], len(case["traits"]) == 1
    openssl_accepts = libssl_accepts and not case["barred"]
    if openssl_accepts and not accepts:
        return "WRONG: OpenSSL accepts it"
    if go_accepts and accepts:
        return "accepted" if openssl_accepts else "accepted by an exception"
    if go_accepts:
        is_listed = any(not is_alone or re.search(ONLY_GO_ACCEPTS[trait], error)
                        for trait in traits if trait in ONLY_GO_ACCEPTS)
        return "only Go accepts" if is_listed else "WRONG: missing from ONLY_GO_ACCEPTS"
    if not accepts:
        return "refused"
    # An exception must not admit a chain to which Go objects for a reason that OpenSSL shares.
    reasons = [ONLY_OPENSSL_ACCEPTS[trait] for trait in traits if trait in ONLY_OPENSSL_ACCEPTS]
    if is_alone or traits[1:] == [NEEDS_EXCEPTION]:
        is_listed = any(reason in case["error"] for reason in reasons)
    else:  # traits that are harmless alone can add up to a listed one
        errors = "constraint|cannot parse|invalid policies|IPv4-mapped"
        if any(re.search("as the anchor|cross-signer", trait) for trait in traits):  # a sent certificate is unused
            errors += "|failed to parse"
        is_listed = openssl_accepts or reasons or re.search(errors, case["error"])
    return "only Go refuses" if is_listed else "WRONG: Go refuses it"


@pytest.mark.asan
def test_chains_are_judged_as_by_go(build, generator, seed, scale):
    generated = subprocess.run([generator, str(seed), str(scale(120, hunt=5000, sanitizer=0))], check=True,
                               stdout=subprocess.PIPE).stdout
    cases = [json.loads(line) for line in generated.splitlines()]
    verdicts = subprocess.run([build.test_program("judge_chains")], check=True, stdout=subprocess.PIPE,
                              input="".join("%s\0" % case[field] for case in cases for field in FIELDS),
                              encoding="utf-8", errors="replace").stdout.split("\n")[:-1]
    assert len(verdicts) == len(cases)
    outcomes, wrong = collections.Counter(), []
    for case, verdict in zip(cases, verdicts):
        outcome = classify(case, verdict[0] == "1", verdict[2:])
        outcomes[outcome] += 1
        if outcome.startswith("WRONG"):
            wrong.append("%s: %s, %s, TLS 1.%d\n    Go: %s\n    Quoral: %s" % (
                outcome, case["traits"], case["role"], case["version"] - 10, case["error"], verdict[2:]))
    support.count("%d chains: %s" % (len(cases), dict(outcomes)))
    assert not wrong, "\n".join(wrong)
    assert {"accepted", "accepted by an exception", "only Go accepts", "only Go refuses", "refused"} <= set(outcomes)
    assert {*ONLY_OPENSSL_ACCEPTS, *ONLY_GO_ACCEPTS} <= {trait for case in cases for trait in case["traits"]}
