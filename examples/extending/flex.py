"""An example of a volume type: a `flexVolume` with the driver example.com/files has each option as a file."""

from knode.node.errors import VolumeError
from knode.pods.volumes import payload
from knode.pods.volumes.types.volume import Volume


async def flex(volume: Volume) -> None:
    if volume.source['driver'] != 'example.com/files':
        raise VolumeError(f'unknown driver {volume.source["driver"]}')
    files = {name: payload.File(text.encode(), 0o644) for name, text in volume.source.get('options', {}).items()}
    payload.write(volume.path, files, volume.host.env.new_uid(), gid=volume.gid)
