"""The file that the log store keeps, so that it can free room to delete lines on a full disk."""

from contextlib import closing
from types import SimpleNamespace

import pytest
from prometheus_client import CollectorRegistry

from knode.logs.store import writer
from knode.logs.store.settings import Metrics, Retention
from knode.logs.store.writer import FREE_BYTES_MIN, Writer

RESERVE_BYTES = 64
ROOM = FREE_BYTES_MIN + RESERVE_BYTES


@pytest.fixture
def reserve_after(env, tmp_path, monkeypatch):
    """Maintains a store that exceeds its least size by `excess`, and returns the content of its reserve."""
    monkeypatch.setattr(writer, 'RESERVE_BYTES', RESERVE_BYTES)
    with closing(Writer(env, tmp_path, Retention(1 << 30, 1 << 60), Metrics(CollectorRegistry()))) as made:
        made.maintain(tmp_path / 'pods')

        def maintain(free, excess=1):
            monkeypatch.setattr(writer, 'SIZE_MIN', made.store.size() - excess)
            monkeypatch.setattr(writer.shutil, 'disk_usage', lambda path: SimpleNamespace(free=free))
            made.maintain(tmp_path / 'pods')
            return (tmp_path / 'reserve').read_bytes() if (tmp_path / 'reserve').exists() else None

        yield maintain


def test_a_reserve_is_made_once_the_store_has_grown_and_the_disk_has_room(reserve_after):
    assert reserve_after(ROOM + 1, excess=0) is None
    assert reserve_after(ROOM) is None
    assert reserve_after(ROOM + 1) == bytes(RESERVE_BYTES)


def test_a_reserve_is_not_written_again_and_goes_when_the_disk_is_short(reserve_after, tmp_path):
    (tmp_path / 'reserve').write_bytes(b'earlier')
    assert reserve_after(ROOM + 1) == reserve_after(FREE_BYTES_MIN) == b'earlier'
    assert reserve_after(FREE_BYTES_MIN - 1) is None
