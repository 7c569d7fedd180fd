"""The writes by which a tunnel passes a WebSocket on."""

import random
from itertools import accumulate, pairwise

from kapi.server.tunnel import Frames

FRAMES = (
    b'\x82\x01a',
    b'\x88\x00',
    b'\x82\x7e\x01\x00' + b'\x82' * 256,
    b'\x82\x7f' + (70_000).to_bytes(8) + b'c' * 70_000,
)


def test_every_websocket_frame_ends_a_write_however_its_bytes_arrive():
    rng = random.Random(1)
    for _ in range(200):
        frames = rng.choices(FRAMES, weights=(5, 5, 3, 1), k=6)
        data = b''.join(frames)
        ends = set(accumulate(map(len, frames)))
        arrivals = {0, len(data)} | {max(0, end - rng.randrange(-9, 9)) for end in rng.sample(sorted(ends), 3)}
        arrivals = {min(at, len(data)) for at in arrivals}
        splitter = Frames()
        writes = [piece for a, b in pairwise(sorted(arrivals)) for piece in splitter.split(data[a:b])]
        assert b''.join(writes) == data
        assert set(accumulate(map(len, writes))) == (ends | arrivals) - {0}
