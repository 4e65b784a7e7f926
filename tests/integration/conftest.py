"""Entry point of the integration tests; docs/internals/testing.md explains how to run and write them."""

import pytest

pytest.register_assert_rewrite("harness", "api", "backup", "cli", "clusters", "conditions", "deployment", "migration",
                               "partial", "security", "server", "services", "storage", "upgrade", "web", "zeromq")

pytest_plugins = ["harness.fixtures", "harness.selection", "harness.isolation", "harness.reporting", "harness.resuming"]
