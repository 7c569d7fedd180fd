"""Unpacks the file of a saved cluster."""

from pathlib import Path

from knode.node.linux.userns import UserIdMode
from kubeling.cluster.archives.saved import copier, parts


def unpacked(folder: Path, content: bytes, kind: str = 'volume', room: int = 1 << 20) -> dict:
    """The copier's result for an archive. The tree is `home/tree` in the folder."""
    (folder / 'home').mkdir(parents=True)
    with (folder / 'part').open('w+b', buffering=0) as stream:
        part = parts.write(stream.fileno(), lambda out: out.write(content))._replace(room=room)
        try:
            copier.unpack(
                stream.fileno(), [copier.Job('it', kind, folder / 'home/tree', part=part)], UserIdMode.ROOT, []
            )
        except parts.Damaged as e:
            return {'damaged': str(e)}
    return {}
