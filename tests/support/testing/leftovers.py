"""Finds what a cluster leaves behind."""

import os
import tempfile
import threading

import psutil
import pytest


def processes_below(folder) -> list[psutil.Process]:
    """The processes that inherited the directory as TMPDIR, or that work in it."""
    return [
        p
        for p in psutil.process_iter(['environ', 'cwd', 'cmdline'])
        if str(folder) in f'{(p.info["environ"] or {}).get("TMPDIR")}{p.info["cwd"]}{p.info["cmdline"]}'
        and p.pid != os.getpid()
    ]


@pytest.fixture(autouse=True)
def nothing_remains(tmp_path, monkeypatch):
    def held():
        return {*threading.enumerate(), *(c.laddr for c in psutil.Process().net_connections()), os.getenv('KUBECONFIG')}

    monkeypatch.setattr(tempfile, 'tempdir', str(tmp_path))
    monkeypatch.setenv('TMPDIR', str(tmp_path))
    before = held()
    yield
    assert held() <= before
    assert not list(tmp_path.glob('kubeling-*'))
    assert not [p.cmdline() for p in processes_below(tmp_path)]
