"""Pulls onto a disk of 2 MiB, in a mount namespace of its own: `python -m tests.support.registry.full_disk DIR`."""

import shutil
import sys
from pathlib import Path

from kcore.env import Env
from knode.images.reference import parse_reference
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress
from knode.node.errors import ImageError
from tests.support import loops
from tests.support.registry.content import Entry
from tests.support.registry.server import RegistryServer


async def main(disk: Path, registry: RegistryServer) -> None:
    """Prints the outcome of each pull."""
    images = RegistryImages(Env.real(), ImageSettings(disk / 'store', 'a', 'amd64', Hosts(), disk))

    async def pull(*sizes: int) -> None:
        registry.content.image('app', '1', [[Entry('file', bytes(size))] for size in sizes])
        try:
            await images.pull(parse_reference(f'{registry.address}/app:1'), Keyring(), Progress())
            print('pulled')
        except ImageError as e:
            print(str(e).rpartition(': ')[2])

    (disk / 'filler').write_bytes(bytes(shutil.disk_usage(disk).free))
    await pull(1)
    (disk / 'filler').unlink()
    await pull(1_000_000, 3_000_000)
    await pull(1_900_000)
    await images.close()


if __name__ == '__main__':
    with RegistryServer() as served:
        loops.run(main(Path(sys.argv[1]), served))
