"""`up` prints the exception of an API server that fails at every request, and does not wait for its timeout."""

from collections.abc import Callable
from pathlib import Path

from tests.support.clusters import LocalCluster

BROKEN_LIBRARY = """
from aiohttp import web
del web.BaseRequest.content
"""


def test_up_ends_with_the_exception(new_cluster: Callable[[], LocalCluster], tmp_path: Path) -> None:
    (tmp_path / 'sitecustomize.py').write_text(BROKEN_LIBRARY)
    cluster = new_cluster()
    cluster.settings = {'PYTHONPATH': str(tmp_path)}
    done = cluster.up('--stores', '1', '--nodes', '1', check=False)
    assert done.returncode == 1
    assert '✓ store with 1 member' in done.stderr
    assert "every request. api-1: AttributeError: 'BaseRequest' object has no attribute 'content'" in done.stderr
    assert 'not ready yet' not in done.stderr
