"""Files for PEM texts, because Python's `ssl` loads private keys and revocation lists only from a path."""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from kcore import linux


@contextmanager
def as_file(parts: Iterable[bytes]) -> Iterator[str]:
    """The path of a file that holds these PEM texts.

    On Linux the file is in memory, so a killed process leaves no key behind. Elsewhere it has the mode 0600.
    """
    text = b'\n'.join(parts)
    if sys.platform == 'linux' and os.path.isdir('/proc/self/fd'):
        descriptor = linux.memory_file('certificate')
        try:
            os.write(descriptor, text)
            yield f'/proc/self/fd/{descriptor}'
        finally:
            os.close(descriptor)
    else:
        import tempfile  # noqa: PLC0415 — with its own imports, it would delay each start of `kctl` on Linux

        with tempfile.NamedTemporaryFile(prefix='kubeling-', suffix='.pem') as file:
            file.write(text)
            file.flush()
            yield file.name
