"""`/debug/pprof/profile`: where the member's event loop spends CPU time, in the format that `go tool pprof` reads.

Source: github.com/google/pprof, proto/profile.proto.
"""

import asyncio
import gzip
import signal
import traceback
from collections import Counter
from collections.abc import Mapping
from types import FrameType

from kcore.protobuf import message, varint
from kstore.etcdapi.pages import Page

SECONDS_MAX = 300
"""A request for a longer profile gets 400."""
PERIOD_NS = 10_000_000

Stack = tuple[tuple[str, str, int], ...]
"""The function, file and line of each frame, the innermost first."""


async def page(query: Mapping[str, list[str]]) -> Page:
    seconds = query.get('seconds', ['30'])[0][:9]
    if not seconds.isdecimal() or int(seconds) > SECONDS_MAX:
        return Page(400, b'seconds must be a number up to %d\n' % SECONDS_MAX)
    if signal.getitimer(signal.ITIMER_PROF)[1]:
        return Page(500, b'Could not enable CPU profiling: cpu profiling already in use\n')
    stacks: Counter[Stack] = Counter()

    def sample(_: int, frame: FrameType | None) -> None:
        stacks[tuple((f.f_code.co_qualname, f.f_code.co_filename, n or 0) for f, n in traceback.walk_stack(frame))] += 1

    signal.signal(signal.SIGPROF, sample)
    signal.siginterrupt(signal.SIGPROF, False)
    signal.setitimer(signal.ITIMER_PROF, PERIOD_NS / 1e9, PERIOD_NS / 1e9)
    try:
        await asyncio.sleep(int(seconds))
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
    return Page(200, gzip.compress(encode(stacks.copy(), int(seconds)), mtime=0), b'application/octet-stream')


def encode(stacks: Mapping[Stack, int], seconds: int) -> bytes:
    """A Profile with one location, and one function, for each distinct frame."""
    strings = {'': 0}

    def text(value: str) -> int:
        return strings.setdefault(value, len(strings))

    frames = {frame: n for n, frame in enumerate(dict.fromkeys(f for stack in stacks for f in stack), 1)}
    unit = message((1, text('cpu')), (2, text('nanoseconds')))
    fields: list[tuple[int, int | bytes]] = [(1, unit), (10, seconds * 10**9), (11, unit), (12, PERIOD_NS)]
    for stack, count in stacks.items():
        fields.append((2, message((1, b''.join(varint(frames[f]) for f in stack)), (2, count * PERIOD_NS))))
    for (function, file, line), n in frames.items():
        fields.append((4, message((1, n), (4, message((1, n), (2, line))))))
        fields.append((5, message((1, n), (2, text(function)), (4, text(file)))))
    table = (value.encode(errors='replace') for value in strings)
    return message(*fields) + b''.join(b'\x32' + varint(len(entry)) + entry for entry in table)
