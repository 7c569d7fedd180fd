"""The reference of the system calls of a traced container, generated from `knode/runtime/tracer/calls.py`."""

from collections import defaultdict

from knode.runtime.door.traced_calls import FILES, PROCESSES, SOCKETS


def reference() -> str:
    """The Markdown of one table for each group of calls. Calls with the same difference share a row."""
    lines = []
    for title, rows in (('Files', FILES), ('Processes', PROCESSES), ('Sockets', SOCKETS)):
        names = defaultdict(list)
        for row in rows:
            names[row.lacks].append(f'`{row.name}`')
        lines += [f'## {title}', '', '| calls | known difference |', '|---|---|']
        lines += [f'| {", ".join(calls)} | {lacks} |' for lacks, calls in names.items()]
        lines.append('')
    return '\n'.join(lines)
