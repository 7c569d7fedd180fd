"""The machine's Chromium, headless, and a link to the dashboard, for its tests, benchmark and pictures."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping

from playwright.sync_api import Browser, sync_playwright

from tests.lab.localcluster import KCTL

CHROMIUM = shutil.which('chromium') or shutil.which('chromium-browser') or shutil.which('google-chrome')
FLAGS = (
    '--disable-gpu',
    '--disable-quic',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*',
    '--ignore-certificate-errors',
)
"""Chromium's command-line flags.

The browser contacts only loopback addresses, and behaves as if it trusted the cluster's authority.
"""


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as reports, sync_playwright() as playwright:
        own: dict[str, str | float | bool] = {**os.environ, 'XDG_CONFIG_HOME': reports}  # for its crash reports
        yield playwright.chromium.launch(executable_path=CHROMIUM, args=FLAGS, env=own)


@contextlib.contextmanager
def dashboard_link(environment: Mapping[str, str]) -> Iterator[str]:
    """Run `kctl dashboard` for the environment's KUBECONFIG, and yield the link that it prints."""
    command = [*KCTL, 'dashboard', '--no-browser', '--port', '0']
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            assert proxy.stdout is not None
            yield proxy.stdout.readline().split()[1]
        finally:
            proxy.terminate()
