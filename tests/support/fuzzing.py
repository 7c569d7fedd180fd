"""Wrong values for flags and files, chosen by a seed.

No value names a host, or a path outside the working directory and the home directory.
"""

import copy
import os
import random
from typing import Any

SCALE = int(os.environ.get('FUZZ_SCALE', '1'))
"""The factor for the number of rounds. A long run is `FUZZ_SCALE=30 pytest tests/processes/test_bad_settings.py`."""
TEXTS = (
    '', ' ', '0', '1', '3', '-1', '1.5', '65536', '9' * 30, '9' * 5000, '1e999', 'nan', 'inf', '²', '٣', 'x', 'true',
    'é', '\udcff', 'a\nb', 'x' * 300, '-', '=', ',', ':', 'a=b', 'a=', '=b', 'a=²', 'a=1,a=2', 'a:b', 'a/b', '²:²',
    '1:1', '[', '{', '[1]', '{"a": 1}', '[' * 2000, '{.a[', '%s', '*', '\\', '~x', '5s', '-5s', '999999h', '1.²',
    '1.999', '0001-01-01T00:00:00Z', '127.0.0.1:²', '127.0.0.0/33', 'http://[', 'etcd://[', 'file', 'folder',
    'file/x', 'loop', 'binary',
)  # fmt: skip
"""Values of flags. `make_files` creates those that are names of files."""
_VALUES = (None, True, 0, -1, 1.5, 2**70, 1e300, '\0', [], {}, [None], [[]], [{}], {'a': None}, {'a': {'b': []}})


def make_files() -> None:
    """Create the files that TEXTS names, in the working directory."""
    os.mkdir('folder')
    os.symlink('loop', 'loop')
    for name, content in (('file', b'a: b\n'), ('binary', b'\xff\0\xfe')):
        with open(name, 'wb') as file:
            file.write(content)


def wrong_value(rng: random.Random) -> Any:
    """A value for a file of settings."""
    text = rng.choice(TEXTS)
    return rng.choice([text, text, [text], {text: text}, rng.choice(_VALUES), rng.choice(_VALUES)])


def damaged(document: Any, rng: random.Random) -> Any:
    """A copy of a document in which one value, at any depth, is wrong."""
    found = copy.deepcopy(document)
    places = []
    pending = [found]
    while pending:
        holder = pending.pop()
        for key in holder if isinstance(holder, dict) else range(len(holder)):
            places.append((holder, key))
            if isinstance(holder[key], dict | list):
                pending.append(holder[key])
    holder, key = rng.choice(places)
    holder[key] = wrong_value(rng)
    return found
