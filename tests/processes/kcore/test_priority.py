"""The scheduling request of latency-critical processes."""

import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kcore.priority import NICE, SLICE_NS, prefer_latency

SCHED = Path('/proc/thread-self/sched')


@pytest.mark.needs('linux-6.12')
def test_a_thread_gets_a_short_slice_and_keeps_its_nice_value() -> None:
    def check() -> None:
        nice = os.nice(1)
        prefer_latency()
        assert re.search(rf'se\.slice +: +{SLICE_NS}\n', SCHED.read_text())
        assert os.nice(0) == nice

    with ThreadPoolExecutor(1) as pool:
        pool.submit(check).result()


@pytest.mark.needs('autogroups')
@pytest.mark.parametrize('own_session', [True, False])
def test_the_priority_rises_where_permitted_but_not_for_a_shared_session(own_session: bool) -> None:
    def last_word(*argv: str) -> list[str]:
        """The last word of a command's output; empty for the autogroup of init's session, which has no nice value."""
        return subprocess.check_output(argv, start_new_session=own_session, text=True).split()[-1:]

    raised = [str(NICE)]
    permitted = os.nice(0) == 0 and last_word('nice', '-n', str(NICE), 'nice') == raised
    before = last_word('cat', '/proc/self/autogroup')
    script = 'from kcore import priority; priority.prefer_latency(); print(open("/proc/self/autogroup").read())'
    assert last_word(sys.executable, '-c', script) == (raised if permitted and own_session else before)
