"""What the tests of the image builder share: the kinds of user ids, and a reader of the images that result."""

import io
import json
import os
import tarfile
from dataclasses import dataclass, field

import pytest

KILL_EVERY = int(os.environ.get('KUBELING_TEST_KILL_EVERY', '11'))
"""The distance between the steps at which a build is killed."""
ONE_ID = pytest.param('single', marks=pytest.mark.needs('userns', 'util-linux'))
TRACED = 'traced'
NOT_ISOLATED = 'RUN is traced and not isolated'
BOTH_SANDBOXES = (ONE_ID, TRACED)
BOTH_FORMS = (TRACED, pytest.param('range', marks=pytest.mark.needs('root', 'userns')))
"""A kind of ids for each form of unpacked layers."""
ALL_IDS = (ONE_ID, TRACED, *(pytest.param(ids, marks=pytest.mark.needs('root', 'userns')) for ids in ('range', 'root')))


@dataclass
class Built:
    """An image as a runtime would unpack it, read with `tarfile`."""

    document: dict
    files: dict[str, tarfile.TarInfo] = field(default_factory=dict)
    contents: dict[str, bytes] = field(default_factory=dict)
    layers: list[list[str]] = field(default_factory=list)

    @classmethod
    def read(cls, path):
        with tarfile.open(path) as archive:
            [entry] = json.load(archive.extractfile('manifest.json'))
            built = cls(json.load(archive.extractfile(entry['Config'])))
            for name in entry['Layers']:
                with tarfile.open(fileobj=io.BytesIO(archive.extractfile(name).read())) as layer:
                    built.layers.append(layer.getnames())
                    for member in layer:
                        built._apply(member, layer)
        return built

    def _apply(self, member, layer):
        name = f'/{member.name}'
        folder, base = os.path.split(name)
        if base.startswith('.wh.'):
            gone = f'{folder}/' if base == '.wh..wh..opq' else os.path.join(folder, base[4:])
            below = gone.rstrip('/') + '/'
            self.files = {k: v for k, v in self.files.items() if k != gone and not k.startswith(below)}
        else:
            self.files[name] = member
            self.contents[name] = layer.extractfile(member).read() if member.isreg() else b''

    def below(self, folder):
        """Owner and mode of each file in a folder, as `1:2 644`."""
        found = {name.removeprefix(f'{folder}/'): m for name, m in self.files.items() if name.startswith(f'{folder}/')}
        return {name: f'{member.uid}:{member.gid} {member.mode:o}' for name, member in found.items()}

    def lines(self, name):
        return self.contents[name].decode().splitlines()
