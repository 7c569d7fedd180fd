"""The scheduling request of latency-critical processes."""

from __future__ import annotations

import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kcore.priority import SLICE_NS, prefer_latency

SCHED = Path('/proc/thread-self/sched')
KERNEL = tuple(map(int, re.findall(r'\d+', os.uname().release)[:2]))


@pytest.mark.skipif(KERNEL < (6, 12) or not SCHED.exists(), reason='needs Linux 6.12')
def test_a_thread_gets_a_short_slice_and_keeps_its_nice_value() -> None:
    def check() -> None:
        nice = os.nice(1)
        prefer_latency()
        assert re.search(rf'se\.slice +: +{SLICE_NS}\n', SCHED.read_text())
        assert os.nice(0) == nice

    with ThreadPoolExecutor(1) as pool:
        pool.submit(check).result()
