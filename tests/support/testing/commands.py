"""Commands for `cluster.run`, and their output."""

import itertools
import sys
import textwrap

from kubeling.testing import Process


def python(source: str) -> list[str]:
    """The command that runs this source, with the usual modules imported."""
    return [
        sys.executable,
        '-S',
        '-c',
        f'import os, select, signal, socket, threading, time\n{textwrap.dedent(source)}',
    ]


def lines(process: Process) -> list[str]:
    return [line.text for line in process.log]


def seconds_between_lines(process: Process) -> list[float]:
    times = [line.time for line in process.log]
    return [(after - before).total_seconds() for before, after in itertools.pairwise(times)]
