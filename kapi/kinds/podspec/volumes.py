"""Rules for the volumes of a pod spec. Source: pkg/apis/core/validation/validation.go."""

from kapi.admission.plugins.service_account import TOKEN_PROJECTION
from kapi.kinds import formats
from kapi.kinds.core.claim_spec import check_claim_spec
from kapi.kinds.core.storage_sources import POD_SOURCES, check_storage_source, only_source
from kapi.kinds.field import Field, Root
from kapi.kinds.podspec import certificates
from kapi.kinds.podspec.defaults import FILE_MODE
from kapi.kinds.podspec.environment import FILE_FIELDS, check_field_ref, check_resource_ref
from kapi.kinds.rules import check_claim_template_metadata, check_token_lifetime
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj, name_of


def check_volumes(volumes: Field) -> dict[str, Obj]:
    """Validate the volumes, and return the valid ones by name. A mount of any other volume is an error too."""
    valid: dict[str, Obj] = {}
    for volume in volumes:
        before = volumes.reported
        source = only_source(volume, POD_SOURCES)
        if source is not None:
            _source(source)
        volume.has_name('name', names.dns_label)
        if volume.get('name') in valid:
            volume['name'].duplicate()
        if volumes.reported == before:
            valid[volume.get('name')] = volume.value
    return valid


def _source(source: Field) -> None:
    match source.key:
        case 'projected':
            if source.value != TOKEN_PROJECTION:
                _projected(source)
        case 'secret' | 'configMap' | 'downwardAPI':
            _mode(source, 'defaultMode')
            _files(source, 'secretName' if source.key == 'secret' else 'name')
        case 'emptyDir':
            if source['sizeLimit'].amount < 0:
                source['sizeLimit'].forbidden('SizeLimit field must be a valid resource quantity')
        case 'persistentVolumeClaim':
            source['claimName'].require()
        case 'image':
            if not source['reference'] and _needs_image_references(source.parent.parent):
                source['reference'].required()
            source['pullPolicy'].choice('Always', 'IfNotPresent', 'Never')
        case 'ephemeral':
            _claim_template(source['volumeClaimTemplate'])
        case _:
            check_storage_source(source, source.parent['name'].text, persistent=False)


def _needs_image_references(volumes: Field) -> bool:
    """Whether image volumes must name an image. A template that was stored without one may go on so."""
    is_pod = isinstance(volumes.parent.parent, Root)
    if is_pod:
        return True
    if not volumes.gates.is_enabled(ungated.TEMPLATE_IMAGE_VOLUME_REFERENCE):
        return False
    return all(volume['image'].get('reference') for volume in volumes.old or () if 'image' in volume)


def _mode(holder: Field, key: str) -> None:
    if holder.get(key) not in {None, FILE_MODE}:
        holder[key].between(0, 0o777, 'must be a number between 0 and 0777 (octal), both inclusive')


def _files(source: Field, name_key: str) -> None:
    """Validate a source that maps keys or pod fields to files. Errors in a pod field's item do not name the item."""
    if source.key != 'downwardAPI':
        source.has(name_key)
    for item in source.each('items'):
        if source.key == 'downwardAPI':
            file = source.holding(item.value)
            _downward_file(file)
        else:
            file = item
            file.has('key')
        file.has_name('path', formats.volume_path)
        _mode(file, 'mode')


def _downward_file(item: Field) -> None:
    if 'fieldRef' in item.value:
        check_field_ref(item['fieldRef'], FILE_FIELDS)
        if 'resourceFieldRef' in item.value:
            item.holding('resource').invalid('fieldRef and resourceFieldRef can not be specified simultaneously')
    elif 'resourceFieldRef' in item.value:
        check_resource_ref(item['resourceFieldRef'], in_volume=True)
    else:
        item.required('one of fieldRef and resourceFieldRef is required')


def _projected(projected: Field) -> None:
    _mode(projected, 'defaultMode')
    paths = set()
    for projection in projected['sources']:
        for key, value in projection.value.items():
            if key == 'serviceAccountToken':
                check_token_lifetime(projection[key]['expirationSeconds'])
                projected.holding(value).has_name('path', formats.volume_path)
            elif key in certificates.CHECKS:
                for path in certificates.CHECKS[key](projection[key]):
                    if path in paths:
                        projected.holding(path).invalid('conflicting duplicate paths')
                    paths.add(path)
            else:
                _files(projection[key], 'name')
                for item in value.get('items') or ():
                    path = item.get('path')
                    if path and path in paths:
                        projected.holding(value.get('name', path)).invalid('conflicting duplicate paths')
                    paths.add(path)
        if len(projection.value) > 1:
            projection.forbidden('may not specify more than 1 volume type per source')


def _claim_template(template: Field) -> None:
    if not template.given:
        template.required()
    else:
        check_claim_template_metadata(template['metadata'])
        check_claim_spec(template['spec'])


def check_volumes_of_pod(pod: Field) -> None:
    """Check the volume rules that apply to Pods but not to templates."""
    spec = pod['spec']
    if spec.get('serviceAccountName') and not [v for v in spec.get('volumes') or () if 'ephemeral' in v]:
        return
    volumes = spec.each('volumes')
    generated = {f'{name_of(pod.value)}-{v["name"].text}': v for v in volumes if 'ephemeral' in v}
    for claim, volume in generated.items():
        for complaint in names.dns_subdomain(claim):
            volume['name'].invalid(f'PVC name "{claim}": {complaint}')
    for volume in volumes:
        if generated:
            name = volume['persistentVolumeClaim']['claimName']
            if name.value in generated:
                name.invalid('must not reference a PVC that gets created for an ephemeral volume')
        if not spec.get('serviceAccountName'):
            for projection in volume['projected']['sources']:
                projection['serviceAccountToken'].forbid('must not be specified when serviceAccountName is not set')
