"""No secret in clear text: values that tests put into Secrets carry a mark, and nothing a test run leaves may show it.

`pytest_sessionfinish` in conftest.py looks through every file below the run's temporary directories, once the last test
has ended: logs, write-ahead logs, LMDB pages, snapshots, audit logs. Where secrets belong, `HOMES` says so and why.
"""

import base64
import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import re2

from tests.lab.live_files import content_of

MARK = 'k3epm3hush'
"""Part of every secret value of a test. Fits a bootstrap token's secret, which has 16 lower-case letters and digits."""
HOMES = re.compile(
    r"""/pods/[^/]+/(volumes|logs|containers|staging)/   # what a pod mounts and prints is the pod's own
      | /log/pods/ | /logstore/                          # hold only what pods have printed
      | /layers-\w+/                                     # images are not ours: GnuTLS has keys for its self-tests
      | (^|/)(pki|truststore)[^/]*/ | \.key$ | \.keys$   # keys; kept apart from everything else
      | (^|/)[^/]*kubeconfig[^/]*$ | \.conf$             # credentials of people and components
      | [^/]\.kubeling$                                  # a saved cluster has its Secrets, as its page says
      | (^|/)popen-gw\d+/pki\d*/ | (^|/)alice$ | /old$   # the same, as single tests name them
    """,
    re.VERBOSE,
)
"""Files, by their path below the run's directory, that rightly hold secrets."""
TOKEN = rb'eyJ[A-Za-z0-9_-]{20,}\.eyJ[A-Za-z0-9_-]{20,}\.[A-Za-z0-9_-]{40,}'
PRIVATE = rb'-----BEGIN (?:[A-Z]+ )?PRIVATE KEY-----\n[A-Za-z0-9+/]{40}'
STORED = rb'"kind":"Secret",(?:"apiVersion":"v1",)?"metadata":\{'
"""A whole Secret, as the store or an audit log would hold it."""


def hushed(text: str) -> str:
    """A value for a Secret of a test."""
    return MARK + text


def forms(mark: str) -> Iterator[bytes]:
    """The mark as itself, as hexadecimal digits, and as base64 at each of the three alignments."""
    raw = mark.encode()
    yield raw
    yield raw.hex().encode()
    yield raw.hex().upper().encode()
    for shift in range(3):
        coded = base64.b64encode(b'\0' * shift + raw).rstrip(b'=')
        whole = (shift + len(raw)) * 8 // 6
        yield coded[-(-shift * 8 // 6) : whole]


WANTED = re2.compile(b'|'.join([*map(re.escape, forms(MARK)), TOKEN, PRIVATE, STORED]))
"""A run leaves gigabytes. RE2 reads them in one pass, where `re` tries each alternative at each byte."""
READERS = 8
"""How many folders are searched at once. After a long run most files are no longer cached, so one would mostly wait."""


def leaks(root: Path) -> list[str]:
    """`path: what was found` for each file below `root` that shows a secret; what is found is cut short."""
    folders = [(Path(folder), names) for folder, _, names in os.walk(root)]
    with ThreadPoolExecutor(READERS) as threads:
        return [leak for found in threads.map(lambda files: _leaks_in(root, *files), folders) for leak in found]


def _leaks_in(root: Path, folder: Path, names: list[str]) -> list[str]:
    found = []
    for name in sorted(names):
        path = folder / name
        inner = f'/{path.relative_to(root)}'
        if HOMES.search(inner) or path.is_symlink():
            continue
        if not os.access(path, os.R_OK):  # it belongs to a user of a container
            continue
        hit = WANTED.search(content_of(path))
        if hit is not None:
            found.append(f'{inner[1:]}: {hit[0][:24]!r}…')
    return found
