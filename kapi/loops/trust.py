"""Publishes kube-system/extension-apiserver-authentication, with which aggregated servers authenticate requests.

The ConfigMap holds the CA of client certificates, the CA of this server's proxy certificate, and the headers that carry
the user. Source: pkg/controlplane/controller/clusterauthenticationtrust.
"""

from functools import partial
from pathlib import Path
from typing import NoReturn

import orjson

from kapi.config import ApiConfig
from kapi.kinds.core.configmap import KIND
from kapi.loops.triggers import every
from kapi.registry.own import OwnWrites
from kcore.env import Disk
from kcore.env.disk import read_text
from kcore.meta.objects import Obj

NAMESPACE = 'kube-system'
NAME = 'extension-apiserver-authentication'
PUBLISH_S = 60.0
"""A renewed CA is published, and a deleted ConfigMap restored, within this time."""


def _certificates(disk: Disk, file: Path) -> str:
    """A CA file without byte order marks, behind which Go's programs would not find a certificate."""
    return read_text(disk, file).replace('\ufeff', '')


def _data(config: ApiConfig, disk: Disk) -> dict[str, str]:
    client_ca = _certificates(disk, config.client_ca)
    own_ca = config.requestheader_client_ca_file
    # Without a front proxy CA of its own, our proxy certificate is one of the client CA.
    proxy_ca = _certificates(disk, own_ca) if own_ca is not None else client_ca
    return {
        'client-ca-file': client_ca,
        'requestheader-client-ca-file': proxy_ca,
        'requestheader-allowed-names': orjson.dumps(list(config.requestheader_allowed_names)).decode(),
        'requestheader-username-headers': '["X-Remote-User"]',
        'requestheader-group-headers': '["X-Remote-Group"]',
        'requestheader-extra-headers-prefix': '["X-Remote-Extra-"]',
    }


async def publish(own: OwnWrites, config: ApiConfig, disk: Disk) -> None:
    wanted = {'metadata': {'namespace': NAMESPACE, 'name': NAME}, 'data': _data(config, disk)}
    await own.reconcile(KIND, wanted, _merge)


async def keep(own: OwnWrites, config: ApiConfig, disk: Disk) -> NoReturn:
    await every(PUBLISH_S, 'trust', partial(publish, own, config, disk))


def _merge(stored: Obj, wanted: Obj) -> None:
    stored['data'] = {**(stored.get('data') or {}), **wanted['data']}
