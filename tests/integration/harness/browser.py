"""Drives Debian's Chromium in headless mode, for tests of the console. The browser can reach only 127.0.0.1, to which
the names db1 and stranger.test also resolve.

Needs chromium, chromium-driver and python3-selenium.
"""

import os

import pytest

from harness import resources, support

WAIT_S = support.PATIENCE_S
CHROMIUM = "/usr/bin/chromium"
DRIVER = "/usr/bin/chromedriver"
FLAGS = [
    "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-default-apps",
    "--disable-extensions", "--disable-client-side-phishing-detection", "--disable-domain-reliability", "--no-pings",
    "--force-prefers-reduced-motion", "--metrics-recording-only",
    "--disable-features=SpareRendererForSitePerProcess,Translate,OptimizationHints,BackForwardCache,RenderDocument",
    "--disable-site-isolation-trials", "--process-per-site",  # starting a renderer costs more than most tests do
    "--host-resolver-rules=MAP db1 127.0.0.1, MAP stranger.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


class Browser:
    """One browser tab. Elements are found by their visible text, as a user would find them, and not by CSS class."""

    def __init__(self, language="en"):
        try:
            from selenium import webdriver  # pylint: disable=import-outside-toplevel
            from selenium.webdriver.chrome.service import Service  # pylint: disable=import-outside-toplevel
        except ImportError:
            support.missing("python3-selenium is not installed")
        if not (os.access(CHROMIUM, os.X_OK) and os.access(DRIVER, os.X_OK)):
            support.missing("chromium and chromium-driver are not installed")
        options = webdriver.ChromeOptions()
        options.binary_location = CHROMIUM
        for flag in FLAGS + ["--lang=" + language]:
            options.add_argument(flag)
        options.add_argument("--user-data-dir=" + support.scratch("browser", in_memory=True))
        options.add_experimental_option("prefs", {"intl.accept_languages": language})
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        self.driver = webdriver.Chrome(service=Service(DRIVER), options=options)
        resources.defer(self.driver.quit)
        self.driver.set_script_timeout(WAIT_S)
        self.set_viewport(1280, 800)

    def reset(self):
        """Prepares the tab for the next test. Each test has its own ports, and so its own storage, but cookies are
        shared between ports."""
        self.open("about:blank")
        self.block()
        self.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
        self.errors()

    def set_viewport(self, width, height, scheme="light", scale=1):
        """Sets the viewport size and the preferred color scheme."""
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
            "width": width, "height": height, "deviceScaleFactor": scale, "mobile": width < 600})
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {
            "features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def open(self, url):
        self.driver.get(url)

    def block(self, *files):
        """Blocks requests for these files. Each call replaces the previous list."""
        self.driver.execute_cdp_cmd("Network.setBlockedURLs", {"urls": ["*/" + each for each in files]})
        # While this is enabled, the browser reports every request to the driver, which is expensive.
        self.driver.execute_cdp_cmd("Network.enable" if files else "Network.disable", {})

    def hide(self, is_hidden=True):
        """Simulates a background tab. A headless browser cannot really hide one."""
        self.run("Object.defineProperty(document, 'hidden', {value: arguments[0], configurable: true});"
                 "document.dispatchEvent(new Event('visibilitychange'))", is_hidden)

    def run(self, script, *arguments):
        return self.driver.execute_script(script, *arguments)

    def fetch(self, path, body, **more):
        """Sends a request from the page's JavaScript. Returns (status, text), or (0, error) if there is no response."""
        return tuple(self.driver.execute_async_script(
            "const [path, body, more, done] = arguments;"
            "fetch(path, {method: 'POST', body: JSON.stringify(body), ...more}).then("
            "async (answer) => done([answer.status, await answer.text()]), (error) => done([0, String(error)]));",
            path, body, more))

    def text(self):
        """Returns the page's visible text, including escape sequences as they are displayed."""
        return self.run("return document.body?.innerText ?? ''")

    def wait(self, what, condition):
        """As support.wait_until, but shows the page if the wait fails. Polling a browser is expensive."""
        try:
            return support.wait_until("the page has " + what, condition, interval=0.1)
        except pytest.fail.Exception:
            print("%s\n%s" % (self.text(), self.state()))
            raise

    def state(self):
        """Returns diagnostics for a blank page: scripts that failed to load, script errors, and frames not drawn."""
        return "%s\nlog: %s" % (self.driver.execute_async_script(
            "const done = arguments[0], tell = (frames) => done([location.href, document.readyState,"
            " document.visibilityState, frames, performance.getEntriesByType('resource').map((each) =>"
            " [each.name, each.responseStatus, Math.round(each.responseEnd)].join(' '))]);"
            "requestAnimationFrame(() => tell('draws')); setTimeout(tell, 5000, 'does not draw');"),
            self.driver.get_log("browser"))

    def see(self, *texts):
        missing = list(texts)

        def has_shown_all():
            shown = self.text()
            while missing and missing[0] in shown:
                del missing[0]
            return not missing

        self.wait(", ".join(map(repr, texts)), has_shown_all)

    def gone(self, text):
        self.wait("lost " + repr(text), lambda: text not in self.text())

    def press(self, text, within="body"):
        """Clicks the first button, link or tree row that has this text in the given part of the page."""
        self.wait("a button " + text, lambda: self.run(
            "const [text, within] = arguments;"
            "const found = [...document.querySelectorAll(within)].flatMap((part) =>"
            "    [...part.querySelectorAll('button, a, [role=treeitem]')])"
            "    .find((each) => !each.disabled && (each.querySelector('bdi') || each).innerText.trim() === text);"
            "if (found) found.click();"
            "return Boolean(found);", text, within))

    def field(self, label):
        """Returns the input field with this accessible name."""
        return self.wait("a field " + label, lambda: self.run(
            "return [...document.querySelectorAll('input, textarea, select')].find((each) =>"
            "    (each.ariaLabel || each.labels[0]?.firstChild.textContent || '') === arguments[0])", label))

    def write(self, label, text):
        control, null = "\ue009", "\ue000"
        self.field(label).send_keys(control + "a" + null + text)  # replaces the previous content

    def errors(self):
        """Returns the browser's logged errors, such as Content-Security-Policy violations, except HTTP error
        statuses."""
        return [entry["message"] for entry in self.driver.get_log("browser")
                if entry["level"] == "SEVERE" and "Failed to load resource" not in entry["message"]]
