"""When a server collects its whole heap, which holds its event loop for long. The process is simulated."""

import asyncio
from types import SimpleNamespace

import psutil
import pytest

from kcore import heap
from kcore.env.openfiles import Peak
from kcore.sim import World


class Process:
    """Stands for `gc`, `sys` and psutil's process."""

    def __init__(self) -> None:
        self.objects = heap.OBJECTS_MAX + 1
        self.resident_bytes = 1_000
        self.descriptors = 10
        self._period = 0
        self._thawed_in: list[int] = []

    def whole_collections(self, periods: int, **after_first_period: int) -> list[int]:
        """The periods, counted from 1, in which the frozen objects are examined."""

        async def serve() -> None:
            heap.keep_small()
            await asyncio.sleep(heap.PERIOD_S / 2)
            for self._period in range(1, periods + 1):
                await asyncio.sleep(heap.PERIOD_S)
                vars(self).update(after_first_period)

        World(0).run(serve())
        return self._thawed_in

    def collect(self, generation: int = 2) -> None:
        pass

    def freeze(self) -> None:
        pass

    def unfreeze(self) -> None:
        self._thawed_in.append(self._period)

    def get_objects(self) -> range:
        return range(self.objects)

    def getallocatedblocks(self) -> int:
        return self.objects

    def memory_info(self) -> SimpleNamespace:
        return SimpleNamespace(rss=self.resident_bytes)

    def num_fds(self) -> int:
        return self.descriptors


@pytest.fixture
def process(monkeypatch):
    process = Process()
    monkeypatch.setattr(heap, 'gc', process)
    monkeypatch.setattr(heap, 'sys', process)
    monkeypatch.setattr(heap.linux, 'trim_heap', lambda: None)
    monkeypatch.setattr(psutil, 'Process', lambda: process)
    monkeypatch.setattr(Peak, 'descriptors', 0)
    return process


@pytest.mark.parametrize(
    ('growth', 'periods'),
    [
        ({'resident_bytes': 2_000}, []),
        ({'resident_bytes': 2_001}, [31]),
        ({'objects': 100_002}, []),
        ({'objects': 100_003}, [31]),
    ],
)
def test_a_process_that_has_more_than_doubled_is_collected_once_an_hour_after_its_freeze(process, growth, periods):
    assert process.whole_collections(65, **growth) == periods


@pytest.mark.parametrize(
    ('peak', 'left', 'periods'),
    [(499, 0, []), (500, 0, [1]), (509, 10, []), (510, 10, [1]), (1_999, 1_000, []), (2_000, 1_000, [1])],
)
def test_a_process_that_has_lost_many_and_most_of_its_connections_is_collected_once(process, peak, left, periods):
    Peak.descriptors = peak
    process.descriptors = left
    assert process.whole_collections(3) == periods
