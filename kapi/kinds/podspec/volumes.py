"""Rules for the volumes of a pod spec. Source: pkg/apis/core/validation/validation.go."""

from __future__ import annotations

from kapi.kinds import formats
from kapi.kinds.compare import without
from kapi.kinds.core.claim_spec import check_claim_spec
from kapi.kinds.core.storage_sources import check_storage_source, only_source
from kapi.kinds.field import Field, repeated, unique
from kapi.kinds.podspec.defaults import FILE_MODE
from kapi.kinds.podspec.environment import FILE_FIELDS, check_field_ref, check_resource_ref
from kapi.kinds.rules import check_annotations, check_labels, check_token_lifetime
from kcore.meta import names
from kcore.meta.objects import name_of


def check_volumes(volumes: Field) -> None:
    unique(volumes, 'name')
    for volume in volumes:
        volume.has_name('name', names.dns_label)
        if (source := only_source(volume, ('name',))) is not None:
            _source(source)


def _source(source: Field) -> None:
    match source.key:
        case 'projected':
            _projected(source)
        case 'secret' | 'configMap' | 'downwardAPI':
            _mode(source, 'defaultMode')
            _files(source, 'secretName' if source.key == 'secret' else 'name')
        case 'emptyDir':
            if source['sizeLimit'].amount < 0:
                source['sizeLimit'].forbidden('SizeLimit field must be a valid resource quantity')
        case 'persistentVolumeClaim':
            source['claimName'].require()
        case 'ephemeral':
            _claim_template(source['volumeClaimTemplate'])
        case 'image':  # upstream drops the field, since its feature gate is off
            source.parent.required('must specify a volume type')
        case _:
            check_storage_source(source, source.parent['name'].text, persistent=False)


def _mode(holder: Field, key: str) -> None:
    if holder.get(key) not in {None, FILE_MODE}:
        holder[key].between(0, 0o777, 'must be a number between 0 and 0777 (octal), both inclusive')


def _files(source: Field, name_key: str) -> list[Field]:
    """Check a source that maps keys or pod fields to files. Returns their paths."""
    downward, paths = source.key == 'downwardAPI', []
    if not downward:
        source.has(name_key)
    for item in source['items']:
        paths.append(item['path'])
        paths[-1].name(formats.volume_path)
        _mode(item, 'mode')
        if downward:
            _downward_file(item)
        else:
            item.has('key')
    return paths


def _downward_file(item: Field) -> None:
    if 'fieldRef' in item.value:
        check_field_ref(item['fieldRef'], FILE_FIELDS)
        if 'resourceFieldRef' in item.value:
            item.holding('resource').invalid('fieldRef and resourceFieldRef can not be specified simultaneously')
    elif 'resourceFieldRef' in item.value:
        item['resourceFieldRef']['containerName'].require()
        check_resource_ref(item['resourceFieldRef'])
    else:
        item.required('one of fieldRef and resourceFieldRef is required')


def _projected(projected: Field) -> None:
    _mode(projected, 'defaultMode')
    paths = []
    for projection in projected['sources']:
        if len(projection.value) > 1:
            projection.forbidden('may not specify more than 1 volume type per source')
        for key in projection.value:
            source = projection[key]
            if key == 'serviceAccountToken':
                source.has_name('path', formats.volume_path)
                check_token_lifetime(source['expirationSeconds'])
            elif key != 'clusterTrustBundle':
                paths += _files(source, 'name')
    for path in repeated(paths):
        path.invalid('conflicting duplicate paths')


def _claim_template(template: Field) -> None:
    if template.require():
        metadata = template['metadata']
        check_labels(metadata['labels'])
        check_annotations(metadata['annotations'])
        for field in metadata.filled(*without(metadata.value, 'labels', 'annotations')):
            field.forbidden('cannot be set')
        check_claim_spec(template['spec'])


def check_volumes_of_pod(pod: Field) -> None:
    """The rules that do not apply to templates."""
    spec = pod['spec']
    if spec.get('serviceAccountName') and not [v for v in spec.get('volumes') or () if 'ephemeral' in v]:
        return
    volumes = spec.each('volumes')
    generated = {f'{name_of(pod.value)}-{v["name"].text}': v for v in volumes if 'ephemeral' in v}
    for claim, volume in generated.items():
        for complaint in names.dns_subdomain(claim):
            volume['name'].invalid(f'PVC name "{claim}": {complaint}')
    for volume in volumes:
        if generated and (name := volume['persistentVolumeClaim']['claimName']).value in generated:
            name.invalid('must not reference a PVC that gets created for an ephemeral volume')
        if not spec.get('serviceAccountName'):
            for projection in volume['projected']['sources']:
                projection['serviceAccountToken'].forbid('must not be specified when serviceAccountName is not set')
