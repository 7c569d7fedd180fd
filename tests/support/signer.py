"""The signer of pod certificates among the examples, and the objects around it."""

import base64
import contextlib
import runpy
from collections.abc import AsyncIterator
from typing import Any

from cryptography import x509

from kcore.meta.objects import Obj
from kcore.tasks import start_detached, stop
from knode.pods.volumes.keys import generate
from tests.support.certificates import certificate, new_key, pem, subject_of
from tests.support.paths import ROOT

NAME = 'example.com/pods'
Signer = runpy.run_path(str(ROOT / 'examples/signer/pod_signer.py'))['Signer']


@contextlib.asynccontextmanager
async def signing(signer: Any) -> AsyncIterator[None]:
    task = start_detached('signer', signer.run())
    try:
        yield
    finally:
        await stop(task)


def anchor(name: str, *, ca: bool = True) -> str:
    return pem(certificate(subject_of(name), new_key(), critical=[x509.BasicConstraints(ca, None)])).decode()


def bundle(name: str, anchors: str, signer: str = '', labels: Obj | None = None) -> Obj:
    metadata = {'name': f'{signer.replace("/", ":")}:{name}' if signer else name, 'labels': labels or {}}
    spec = {'trustBundle': anchors} | ({'signerName': signer} if signer else {})
    return {'apiVersion': 'certificates.k8s.io/v1', 'kind': 'ClusterTrustBundle', 'metadata': metadata, 'spec': spec}


def request(**spec: Any) -> Obj:
    """A request for the certificate of a pod."""
    uid = '5eed0000-0000-4000-8000-00000000000'
    given = {
        'signerName': NAME,
        'podName': 'teller',
        'podUID': f'{uid}2',
        'serviceAccountName': 'default',
        'serviceAccountUID': f'{uid}3',
        'nodeName': 'branch',
        'nodeUID': f'{uid}4',
        'maxExpirationSeconds': 86400,
        'stubPKCS10Request': base64.b64encode(generate('ED25519')[1]).decode(),
    }
    return {'metadata': {'name': 'r', 'namespace': 'default'}, 'spec': given | spec}


def mounting(*sources: Obj, name: str = 'tls') -> Obj:
    """The parts of a pod that mount the sources at `/<name>`."""
    return {
        'container': {'volumeMounts': [{'name': name, 'mountPath': f'/{name}'}]},
        'volumes': [{'name': name, 'projected': {'sources': list(sources)}}],
    }


def own(signer: str = NAME, **fields: Any) -> Obj:
    source = {'signerName': signer, 'keyType': 'ECDSAP256', 'credentialBundlePath': 'own.pem'}
    return {'podCertificate': source | fields}


def trusted(path: str = 'ca.pem', **fields: Any) -> Obj:
    return {'clusterTrustBundle': {'path': path, **fields}}
