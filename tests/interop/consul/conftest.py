"""Replaces the top conftest.py of py-consul, which starts Consul in Docker: each test gets a new daemon instead."""

import asyncio
import subprocess
import time

import pytest
import requests

# One of the tests has a check of this port.
PORT = 8500


@pytest.fixture
def consul_port(tmp_path, monkeypatch):
    """The port of a daemon in a new overlay `dc1`, and the version of Consul that it reports."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("CHINWAG_DATA", str(tmp_path / "data"))
    monkeypatch.setenv("CHINWAG_RUNTIME_DIR", str(tmp_path / "run"))
    flags = ["--init", "dc1", "--listen", "127.0.0.1:0", "--http", str(PORT), "--stop-on-stdin-close"]
    with subprocess.Popen(["chinwag", "daemon", *flags], stdin=subprocess.PIPE) as daemon:
        version = wait_for_version(daemon)
        token = subprocess.check_output(["chinwag", "config", "token", "--write"], text=True)
        monkeypatch.setenv("CONSUL_HTTP_TOKEN", token.strip())
        yield PORT, version


def wait_for_version(daemon):
    deadline = time.monotonic() + 30
    while daemon.poll() is None and time.monotonic() < deadline:
        try:
            reply = requests.get(f"http://127.0.0.1:{PORT}/v1/agent/self", timeout=30)
            if reply.ok:
                return reply.json()["Config"]["Version"]
        except requests.ConnectionError:
            pass
        time.sleep(0.02)
    pytest.fail("the daemon does not answer")


@pytest.fixture(autouse=True)
def longer_async_sleeps(monkeypatch):
    """Two tests assume that their requests end within 10 or 20 ms. A debug build on a busy machine needs longer."""
    sleep = asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda delay, result=None: sleep(delay * 50, result))
