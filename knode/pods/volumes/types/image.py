"""`image`: an empty directory, on which each container mounts the image's layers for itself (`knode.pods.pulls`)."""

from knode.pods.volumes.types.volume import Volume


async def image(volume: Volume) -> None:
    volume.host.env.disk.mkdir(volume.path, 0o755)
