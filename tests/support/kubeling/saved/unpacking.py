"""Unpacks the file of a saved cluster."""

from __future__ import annotations

from pathlib import Path

from kubeling.cluster.archives.saved import copier, parts


def unpacked(folder: Path, content: bytes, kind: str = 'volume', room: int = 1 << 20) -> dict:
    """The copier's result for an archive. The tree is `home/tree` in the folder."""
    (folder / 'home').mkdir(parents=True)
    with (folder / 'part').open('w+b', buffering=0) as stream:
        part = parts.write(stream.fileno(), lambda out: out.write(content))._replace(room=room)
        job = {'what': 'it', 'kind': kind, 'tree': str(folder / 'home/tree'), 'part': part, 'size': 0}
        return copier.serve({'operation': 'unpack', 'fd': stream.fileno(), 'ids': 'root', 'jobs': [job], 'sync': []})
