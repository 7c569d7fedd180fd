"""Flips one bit in a stored file, as a bad disk or cable does."""

import mmap
import os
import random
import re
from collections.abc import Mapping
from pathlib import Path
from stat import S_ISREG

from tests.lab.live_files import paths_below, stats_of

TRIES = 200


def by_kind(directory: Path, kinds: Mapping[str, str]) -> dict[str, list[Path]]:
    """A directory's regular files that are not empty, by the first of `kinds` whose pattern is found in their path.

    Every other file is of the kind `other`, so that a new kind of file is not spared.
    """
    found: dict[str, list[Path]] = {}
    for file, stat in stats_of(paths_below(directory)).items():
        if S_ISREG(stat.st_mode) and stat.st_size:
            kind = next((name for name, pattern in kinds.items() if re.search(pattern, str(file))), 'other')
            found.setdefault(kind, []).append(file)
    return found


def flip(file: Path, rng: random.Random, aim: bytes = b'') -> int:
    """Flip one bit of a file and return the byte's offset. The file keeps its size and its times.

    Much of a store's files is zeros and free pages. So the bit lies in a copy of `aim`, or else near a byte that is
    not zero, if one is found.
    """
    before = file.stat()
    with file.open('r+b') as opened, mmap.mmap(opened.fileno(), 0) as data:
        places = [found.start() for found in re.finditer(re.escape(aim), data)] if aim else []
        if places:
            offset = rng.choice(places) + rng.randrange(len(aim))
        else:
            offsets = [rng.randrange(len(data)) for _ in range(TRIES)]
            offset = next((at for at in offsets if any(data[max(0, at - 4) : at + 4])), offsets[0])
        data[offset] ^= 1 << rng.randrange(8)
        data.flush()
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    return offset
