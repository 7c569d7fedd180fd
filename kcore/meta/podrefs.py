"""What a pod names: Secrets, ConfigMaps and claims.

Source: pkg/api/v1/pod/util.go (VisitPodSecretNames, VisitPodConfigmapNames).
"""

from collections.abc import Iterator

from kcore.meta.objects import Obj

SECRET_FIELDS = {
    'cephfs': 'secretRef',
    'cinder': 'secretRef',
    'flexVolume': 'secretRef',
    'iscsi': 'secretRef',
    'rbd': 'secretRef',
    'scaleIO': 'secretRef',
    'storageos': 'secretRef',
    'csi': 'nodePublishSecretRef',
}
"""Volumes that name a Secret, and in which field."""
_NEEDED = {
    'csi': 'csidrivers (via CSI volumes)',
    'glusterfs': 'endpoints (via glusterFS volumes)',
    'persistentVolumeClaim': 'persistentvolumeclaims',
    'ephemeral': 'persistentvolumeclaims (via ephemeral volumes)',
    'serviceAccountToken': 'serviceaccounts (via projected volumes)',
    'clusterTrustBundle': 'clustertrustbundles',
    'podCertificate': 'podcertificates',
}


def objects_used_by(spec: Obj, pod: str) -> set[tuple[str, str]]:
    """(resource, name) of the Secrets, ConfigMaps and claims that a pod's spec names."""
    return {*_of_volumes(spec, pod), *_of_containers(spec)}


def api_reference(spec: Obj) -> str:
    """The first resource of the API that a pod needs, in upstream's words; empty if it needs none.

    Source: pkg/api/pod/util.go (HasAPIObjectReference).
    """
    named = {resource for resource, _ in objects_used_by(spec, '')}
    found = ['serviceaccounts'] if spec.get('serviceAccountName') or spec.get('serviceAccount') else []
    found += [resource for resource in ('secrets', 'configmaps') if resource in named]
    found += ['resourceclaims'] if spec.get('resourceClaims') else []
    for volume in spec.get('volumes') or ():
        sources = [volume, *((volume.get('projected') or {}).get('sources') or ())]
        found += [_NEEDED[field] for source in sources for field in source if field in _NEEDED]
    return found[0] if found else ''


def _of_volumes(spec: Obj, pod: str) -> Iterator[tuple[str, str]]:
    for secret in spec.get('imagePullSecrets') or ():
        yield 'secrets', secret.get('name', '')
    for volume in spec.get('volumes') or ():
        sources = [volume, *((volume.get('projected') or {}).get('sources') or ())]
        for source in sources:
            secret = source.get('secret')
            if secret:
                yield 'secrets', secret.get('secretName') or secret.get('name') or ''
            config = source.get('configMap')
            if config:
                yield 'configmaps', config.get('name') or ''
        claim = volume.get('persistentVolumeClaim')
        if claim:
            yield 'persistentvolumeclaims', claim.get('claimName') or ''
        if 'ephemeral' in volume:
            yield 'persistentvolumeclaims', f'{pod}-{volume.get("name", "")}'
        secret = (volume.get('azureFile') or {}).get('secretName')
        if secret:
            yield 'secrets', secret
        for kind, field in SECRET_FIELDS.items():
            secret = (volume.get(kind) or {}).get(field)
            if secret:
                yield 'secrets', secret.get('name') or ''


def _of_containers(spec: Obj) -> Iterator[tuple[str, str]]:
    for field in ('initContainers', 'containers', 'ephemeralContainers'):
        for container in spec.get(field) or ():
            for source in container.get('envFrom') or ():
                ref = source.get('secretRef')
                if ref:
                    yield 'secrets', ref.get('name') or ''
                ref = source.get('configMapRef')
                if ref:
                    yield 'configmaps', ref.get('name') or ''
            for variable in container.get('env') or ():
                source = variable.get('valueFrom') or {}
                ref = source.get('secretKeyRef')
                if ref:
                    yield 'secrets', ref.get('name') or ''
                ref = source.get('configMapKeyRef')
                if ref:
                    yield 'configmaps', ref.get('name') or ''
