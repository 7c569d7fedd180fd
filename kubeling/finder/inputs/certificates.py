"""Adds the certificates that an operator's pod expects from its installer, such as OLM or OpenShift's service CA."""

import re
from collections.abc import Iterator, Sequence

from kcore.meta.objects import Obj, annotations_of, get_path, name_of, namespace_of

_OF_A_CERTIFICATE = re.compile(r'cert|tls|webhook')


def add_missing(objects: list[Obj], workload: Obj, namespace: str) -> list[str]:
    """Add a Certificate for each such Secret that no manifest provides, and let webhooks trust it. Returns remarks."""
    provided = {name_of(obj) for obj in objects if obj['kind'] == 'Secret'}
    provided |= {get_path(obj, 'spec.secretName') for obj in objects if obj['kind'] == 'Certificate'}
    missing = sorted(set(_mounted(workload)) - provided)
    hosts = [f'{name_of(obj)}.{namespace_of(obj) or namespace}.svc' for obj in objects if obj['kind'] == 'Service']
    if not (missing and hosts):
        return []
    # The cluster's authority signs all Certificates, so a webhook may name any of them.
    trust = {'cert-manager.io/inject-ca-from': f'{namespace}/{missing[0]}'}
    for obj in filter(_calls_a_webhook, objects):
        obj['metadata']['annotations'] = annotations_of(obj) | trust
    objects += [_certificate(secret, namespace, hosts) for secret in missing]
    return [f"Issued a certificate for secret/{secret}, which the operator's pod mounts." for secret in missing]


def _mounted(workload: Obj) -> Iterator[str]:
    for volume in get_path(workload, 'spec.template.spec.volumes') or ():
        secret = get_path(volume, 'secret.secretName')
        if secret and not get_path(volume, 'secret.optional') and _OF_A_CERTIFICATE.search(secret):
            yield secret


def _calls_a_webhook(obj: Obj) -> bool:
    return bool(obj.get('webhooks') or get_path(obj, 'spec.conversion.webhook'))


def _certificate(secret: str, namespace: str, hosts: Sequence[str]) -> Obj:
    return {
        'apiVersion': 'cert-manager.io/v1',
        'kind': 'Certificate',
        'metadata': {'name': secret, 'namespace': namespace},
        'spec': {'secretName': secret, 'dnsNames': list(hosts)},
    }
