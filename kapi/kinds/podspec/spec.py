"""Rules for a whole pod spec and for a pod template. Source: pkg/apis/core/validation/validation.go."""

from collections.abc import Callable

from kapi.kinds import formats
from kapi.kinds.field import INT32_MAX, Field, unique
from kapi.kinds.podspec.annotated import check_pod_annotations, check_profiles_agree
from kapi.kinds.podspec.claims import check_pod_claims
from kapi.kinds.podspec.containers import check_containers
from kapi.kinds.podspec.placement import check_affinity, check_spread, check_tolerations
from kapi.kinds.podspec.pod_resources import check_pod_resources
from kapi.kinds.podspec.security import check_os, check_pod_security
from kapi.kinds.podspec.sizes import check_sizes
from kapi.kinds.podspec.volumes import check_volumes
from kapi.kinds.resources import check_overhead
from kapi.kinds.rules import check_annotations, check_ip, check_labels
from kcore.meta import names


def check_template(template: Field) -> None:
    stored = template.old
    if stored and stored is not template.value and stored == template.value:
        return  # an update is spared the errors of the stored object
    check_template_metadata(template)
    check_profiles_agree(template)
    check_pod_spec(template['spec'])
    for containers in template['spec'].filled('ephemeralContainers'):
        containers.forbidden('ephemeral containers not allowed in pod template')


def check_template_metadata(template: Field) -> None:
    """Validate a template's labels and annotations. Upstream's error paths leave out `metadata` here."""
    check_labels(template['labels'].holding(template['metadata'].get('labels')))
    notes = template['annotations'].holding(template['metadata'].get('annotations'))
    if notes:
        check_annotations(notes)
        check_pod_annotations(notes, template['spec'])


def check_pod_spec(spec: Field) -> None:
    if spec:
        check_sizes(spec)
    check_containers(spec, check_volumes(spec['volumes']))
    if not spec:
        return
    check_pod_security(spec)
    for key in spec.value:
        if key in _CHECKS:
            _CHECKS[key](spec[key])


def _dns_policy(policy: Field) -> None:
    policy.choice('ClusterFirstWithHostNet', 'ClusterFirst', 'Default', 'None')
    if policy.value != 'None':
        return
    config = policy.parent['dnsConfig']
    if config.given:
        config['nameservers'].require('must provide at least one DNS nameserver when `dnsPolicy` is None')
    else:
        config.required('must provide `dnsConfig` when `dnsPolicy` is None')


def _dns_config(config: Field) -> None:
    servers = config['nameservers']
    searches = config['searches']
    if not servers and config.parent.get('dnsPolicy') == 'None':
        return
    if len(servers) > 3:
        servers.invalid('must not have more than 3 nameservers')
    if len(searches) > 32:
        searches.invalid('must not have more than 32 search paths')
    if len(' '.join(searches.value or ())) > 2048:
        searches.invalid('must not have more than 2048 characters (including spaces) in the search list')
    for server in servers:
        check_ip(server, formats.legacy_ip)
    for search in searches:
        search.matches(formats.search_domain)
    for option in config['options']:
        if not option['name']:
            option.required('must not be empty')


def _host_network(shared: Field) -> None:
    for container in shared.parent['containers'] if shared else ():
        for port in container['ports']:
            if port['hostPort'] and port.get('hostPort') != port.get('containerPort'):
                port['hostPort'].invalid('must match `containerPort` when `hostNetwork` is true')


def _host_aliases(aliases: Field) -> None:
    for alias in aliases:
        check_ip(alias['ip'], formats.legacy_ip)
        for host in alias['hostnames']:
            host.matches(names.dns_subdomain)


def _hostname_override(name: Field) -> None:
    for other in name.parent.filled('setHostnameAsFQDN', 'hostNetwork'):
        name.forbidden(f'may not be specified when {other.key} is true')
    name.max_bytes(64)
    name.matches(names.dns_subdomain)


def _readiness_gates(gates: Field) -> None:
    for gate in gates:
        gate['conditionType'].matches(names.label_key)


def _scheduling_gates(gates: Field) -> None:
    named = [gate.holding(gate['name'].text) for gate in gates]
    unique(named)
    for name in named:
        name.matches(names.label_key)


_CHECKS: dict[str, Callable[[Field], None]] = {
    'activeDeadlineSeconds': lambda seconds: seconds.between(1, INT32_MAX),
    'affinity': check_affinity,
    'dnsConfig': _dns_config,
    'dnsPolicy': _dns_policy,
    'hostAliases': _host_aliases,
    'hostNetwork': _host_network,
    'hostname': lambda name: name.optional(names.dns_label),
    'hostnameOverride': _hostname_override,
    'nodeName': Field.optional,
    'nodeSelector': check_labels,
    'os': check_os,
    'overhead': check_overhead,
    'preemptionPolicy': lambda policy: policy.choice('PreemptLowerPriority', 'Never'),
    'priorityClassName': Field.optional,
    'readinessGates': _readiness_gates,
    'resourceClaims': check_pod_claims,
    'resources': check_pod_resources,
    'restartPolicy': lambda policy: policy.choice('Always', 'OnFailure', 'Never'),
    'runtimeClassName': Field.if_set,
    'schedulingGates': _scheduling_gates,
    'serviceAccountName': Field.optional,
    'subdomain': lambda name: name.optional(names.dns_label),
    'tolerations': check_tolerations,
    'topologySpreadConstraints': check_spread,
}
"""The check of each field of a pod spec. Only the fields that a pod has are checked."""
