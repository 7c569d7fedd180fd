"""A pod's claims of devices, and what its status says of them. Source: pkg/apis/core/validation/validation.go."""

from kapi.kinds.field import Field, repeated, unique
from kapi.registry.broken import format_value
from kapi.registry.strategy import Invalid
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.objects import Obj

_SOURCES = ('resourceClaimName', 'resourceClaimTemplateName')
_LISTED_CHARS_MAX = 1_024
"""How much of the pod's claim names an error repeats, so that the answer grows no faster than the request."""
_CLAIM = 'claim:'


def check_pod_claims(claims: Field) -> None:
    unique(claims, 'name')
    for claim in claims:
        claim.has_name('name', names.dns_label)
        sources = claim.present(*_SOURCES)
        if len(sources) > 1:
            claim.invalid('at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified')
        elif not sources:
            claim.invalid('must specify one of: `resourceClaimName`, `resourceClaimTemplateName`')
        for source in sources:
            source.matches(names.dns_subdomain)


def _names_of_claims(spec: Field) -> set[str]:
    return {claim.get('name', '') for claim in spec.get('resourceClaims') or ()}


def check_used_claims(used: Field, spec: Field) -> None:
    """Validate `resources.claims`. Each entry names a claim of the pod, or one request of that claim."""
    known = _names_of_claims(spec) - {''}
    listed = f': {", ".join(sorted(known))[:_LISTED_CHARS_MAX]}' if known else ' which is empty'
    requests: dict[str, set[str]] = {}
    for claim in used:
        name = claim['name'].text
        request = claim['request']
        if not name:
            claim.required()
            continue
        earlier = requests.setdefault(name, set())
        if '' not in earlier:
            request.optional(names.dns_label)
        if '' in earlier or (earlier and not request):
            claim.holding(name).duplicate()
        elif request.text in earlier:
            claim.holding(f'{name}/{request.text}').duplicate()
        earlier.add(request.text)
        if name not in known:
            why = f'Not found: {format_value(name)}: must be one of the names in pod.spec.resourceClaims{listed}'
            claim.report(Invalid(claim.path, why, 'FieldValueNotFound'))


def check_claim_statuses(statuses: Field) -> None:
    known = _names_of_claims(statuses.parent.parent['spec'])
    unique([status['name'] for status in statuses])
    for status in statuses:
        if status['name'].text not in known:
            status['name'].invalid('must match the name of an entry in `spec.resourceClaims`')
        claim = status['resourceClaimName']
        (claim if statuses.gates.is_enabled(ungated.DECLARATIVE_ERRORS) else claim.named('name')).if_set()


def _containers_by_name(spec: Field, *keys: str) -> dict[str, Field]:
    return {container['name'].text: container for container in spec.each(*keys)}


def check_extended_claim_status(status: Field) -> None:
    """Validate the record of the claim that the scheduler made for the pod's extended resources."""
    containers = _containers_by_name(status.parent.parent['spec'], 'initContainers', 'containers')
    mappings = status['requestMappings']
    mappings.require('at least one request mapping is required')
    for mapping in mappings:
        container = containers.get(mapping['containerName'].text)
        if container is None:
            why = 'must match the name of an entry in spec.initContainers.name or spec.containers.name'
            mapping['containerName'].invalid(why)
        elif mapping['resourceName'].text not in container['resources']['requests']:
            mapping['resourceName'].invalid(
                'must match the extended resource name of an entry in spec.initContainers.resources.requests '
                'or spec.containers.resources.requests'
            )
        status['requestName'].holding(mapping.get('requestName')).matches(names.dns_label)
    keys = ('containerName', 'resourceName', 'requestName')
    for mapping in repeated(mappings, *keys):
        for key in keys:
            mapping[key].duplicate()
    status['resourceClaimName'].name()


def check_device_health(statuses: Field) -> None:
    """Validate `allocatedResourcesStatus` in a list of container statuses."""
    pod = statuses.parent.parent
    containers = _containers_by_name(pod['spec'], statuses.key.replace('Statuses', 's'))
    for status in statuses:
        reports = status['allocatedResourcesStatus']
        if statuses.key == 'ephemeralContainerStatuses':
            reports.forbid('must not be specified in container status')
            continue
        if reports:
            container = containers.pop(status['name'].text, None)
            if container is not None:
                _reported_names(reports, container, pod['status']['extendedResourceClaimStatus'])
        for report in reports:
            unique([device['resourceID'] for device in report['resources']])
            for device in report['resources']:
                device['health'].exactly('Healthy', 'Unhealthy', 'Unknown')
                for message in device.present('message'):
                    message.require('must be non-empty if specified')
                    message.max_bytes(1024)


def _reported_names(reports: Field, container: Field, extended: Field) -> None:
    used: list[Obj] = list(container['resources'].get('claims') or ())
    if reports.gates.is_enabled(ungated.HEALTH_OF_EXTENDED_CLAIMS):
        used += [
            {'name': extended.get('resourceClaimName'), 'request': mapping.get('requestName')}
            for mapping in extended['requestMappings']
            if mapping.get('containerName') == container.get('name')
        ]
    claims = {_CLAIM + '/'.join(filter(None, (claim.get('name'), claim.get('request')))) for claim in used}
    for name in (report['name'] for report in reports):
        if not name.text.startswith(_CLAIM):
            if name.text not in container['resources']['requests']:
                name.invalid("must match one of the container's resource requests")
        elif name.text not in claims:
            name.invalid(
                "must match one of the container's resource claims in a format 'claim:<claimName>/<request>' "
                "or 'claim:<claimName>' if request is empty"
            )
