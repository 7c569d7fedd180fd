"""Image archives in the forms that Docker and the OCI tools write."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from tests.support.registry.content import Content, Entry, digest_of, link, tar


def document(name: str, value: object) -> Entry:
    return Entry(name, json.dumps(value).encode())


def docker_save(names: Sequence[str], layers: Sequence[Sequence[Entry]], **config: Any) -> list[Entry]:
    """An archive as `docker save` wrote it before Docker 25. A layer that occurs twice is a link."""
    archives = [tar(layer) for layer in layers]
    paths = [f'{n}/layer.tar' for n in range(len(archives))]
    files = [
        link(paths[n], f'../{paths[archives.index(data)]}') if data in archives[:n] else Entry(paths[n], data)
        for n, data in enumerate(archives)
    ]
    rootfs = {'diff_ids': [digest_of(data) for data in archives]}
    return [
        *files,
        document('config.json', {'os': 'linux', 'architecture': 'amd64', 'config': config, 'rootfs': rootfs}),
        document('manifest.json', [{'Config': 'config.json', 'RepoTags': names, 'Layers': paths}]),
    ]


def oci_layout(content: Content, image: Mapping[str, Any], annotations: Mapping[str, str]) -> list[Entry]:
    blobs = [*content.blobs.values(), *(text for _, text in content.manifests.values())]
    return [
        *(Entry(f'./blobs/{digest_of(data).replace(":", "/")}', data) for data in blobs),
        document('./oci-layout', {'imageLayoutVersion': '1.0.0'}),
        document('./index.json', {'schemaVersion': 2, 'manifests': [{**image, 'annotations': annotations}]}),
    ]
