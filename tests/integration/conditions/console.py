"""A user of the console, who logs in with a certificate on a secured cluster and with a password on any other."""

import json
import os
import re
import subprocess

from harness import resources, support
from harness.browser import Browser


def import_certificates(credentials):
    """Gives the next browser a home directory with the CA and a client certificate."""
    support.need_programs("openssl", "certutil", "pk12util")  # Debian has the last two in libnss3-tools
    home = os.environ["HOME"] = support.scratch("home", in_memory=True)
    database, bundle = os.path.join(home, ".pki", "nssdb"), os.path.join(home, "client.p12")
    os.makedirs(database)
    for command in (
            ["openssl", "pkcs12", "-export", "-in", "client.crt", "-inkey", "client.key", "-passout", "pass:", "-out",
             bundle],
            ["certutil", "-d", "sql:" + database, "-N", "--empty-password"],
            ["certutil", "-d", "sql:" + database, "-A", "-n", "quoral", "-t", "C,,", "-i", "ca.crt"],
            ["pk12util", "-d", "sql:" + database, "-i", bundle, "-W", ""]):
        subprocess.run(command, cwd=credentials, check=True)


def select_certificate_automatically():
    """Nobody can answer the dialog that asks for a certificate, so a policy does. It is visible only in the test's own
    mount namespace, which needs the `isolated` marker."""
    support.need_root("a browser policy")
    if not os.path.isdir("/etc/chromium"):
        support.missing("chromium is not installed")
    support.own_mounts()
    subprocess.run(["mount", "-t", "tmpfs", "policies", "/etc/chromium"], check=True)
    os.makedirs("/etc/chromium/policies/managed")
    with open("/etc/chromium/policies/managed/quoral.json", "w", encoding="utf-8") as file:
        json.dump({"AutoSelectCertificateForUrls": [json.dumps({"pattern": "https://127.0.0.1", "filter": {}})]}, file)


class Console:
    PASSWORD = "secret"

    def __init__(self, deployment):
        self.deployment = deployment
        self.has_logged_in = False
        if deployment.credentials():
            import_certificates(deployment.credentials())
            select_certificate_automatically()
        self.page = Browser()

    def enable_passwords(self):
        """Enables authentication until the test ends, with a user `app` who may access /app/."""
        ctl = self.deployment.quoralctl()
        for command in ("user add root:" + self.PASSWORD, "user add app:" + self.PASSWORD, "role add app",
                        "role grant-permission app readwrite /app/ --prefix", "user grant-role app app", "auth enable"):
            ctl(*command.split())
        self.deployment.root_password = self.PASSWORD
        resources.defer(setattr, self.deployment, "root_password", None)
        resources.defer(ctl, "--user=root:" + self.PASSWORD, "auth", "disable")

    def log_in(self, password):
        self.page.write("Name", "app")
        self.page.write("Password", password)
        self.page.press("Log in", "form")

    def open(self, member, key, value):
        """Shows a key. A login is valid on all members, but a member may have forgotten it after a restart."""
        self.page.open("about:blank")
        self.page.open("%s/#/keys/%s" % (member.client_url, key))
        if self.deployment.root_password:
            if not self.has_logged_in:
                self.log_in("wrong")
                self.page.see("authentication failed")
            self.page.wait("the value or the login form", lambda: re.search("Password|" + value, self.page.text()))
            if value not in self.page.text():
                self.log_in(self.PASSWORD)
                self.has_logged_in = True
        self.page.see(value)

    def edit(self, member, key, text):
        self.page.open("%s/#/keys/%s" % (member.client_url, key))
        self.page.see(self.deployment.admin(member).get(key).decode())
        self.page.press("Edit")
        self.page.write("Value", text)
        self.page.press("Save")
        self.page.see("Saved.")
