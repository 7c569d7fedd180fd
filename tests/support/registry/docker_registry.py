"""A fixture that runs Debian's docker-registry."""

import re
import subprocess

import pytest


@pytest.fixture
def address(tmp_path):
    config = tmp_path / 'registry.yaml'
    storage = f'{{filesystem: {{rootdirectory: {tmp_path}/registry}}}}'
    config.write_text(f'{{version: 0.1, storage: {storage}, http: {{addr: "127.0.0.1:0"}}}}')
    argv = ['docker-registry', 'serve', config]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as server:
        try:
            yield next(found[1] for line in server.stderr if (found := re.search(r'listening on ([\d.:]+)', line)))
        finally:
            server.kill()
