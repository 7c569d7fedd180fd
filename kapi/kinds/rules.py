"""Checks of types that many kinds share: labels, selectors, percentages, conditions, addresses.

Source: apimachinery pkg/apis/meta/v1/validation/validation.go, pkg/util/validation/ip.go.
"""

import re
from collections.abc import Collection, Mapping, Sequence

from kapi.kinds import formats
from kapi.kinds.field import IMMUTABLE, Field, Root, unique
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.ip import family_of, is_mapped, parse_cidr, parse_ip, unmapped
from kcore.meta import names
from kcore.meta.objects import Obj

STRICT_ADDRESSES = 'StrictIPCIDRValidation'
PROTOCOLS = ('SCTP', 'TCP', 'UDP')
CONDITION_STATES = ('False', 'True', 'Unknown')
_REASON = re.compile('[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')
_PERCENT_DIGITS_MAX = 18
_INTEGER = re.compile('[-+]?[0-9]{1,18}')


def service_name(gates: Gates) -> names.NameCheck:
    return names.dns_label if gates.is_enabled('RelaxedServiceNameValidation') else names.dns_1035_label


def check_tagged_immutable(holder: Field, *keys: str) -> None:
    """Refuse a change of fields that upstream tags `+k8s:immutable`. Its generated check does not show the value."""
    if not holder.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS):
        holder.immutable(*keys)
        return
    for key in keys:
        if holder[key].changed:
            holder[key].wrong(f'null: {IMMUTABLE}')


def check_reference(ref: Field) -> None:
    """Validate a reference to an object by kind and name."""
    ref['apiGroup'].if_set()
    ref['kind'].name(names.path_segment)
    ref['name'].name(names.path_segment)


def check_labels(labels: Field) -> None:
    for offender, complaint in names.labels(labels.value or {}):
        labels.holding(offender).invalid(complaint)


def check_annotations(notes: Field) -> None:
    for key in notes.value or ():
        notes.holding(key).matches(formats.annotation_key)
    notes.max_bytes(names.ANNOTATIONS_MAX_BYTES)


def check_claim_template_metadata(metadata: Field) -> None:
    """Validate the metadata of a template for claims, which may have only labels and annotations."""
    check_annotations(metadata['annotations'])
    check_labels(metadata['labels'])
    for key in metadata.value or ():
        if key not in {'annotations', 'labels'}:
            # Upstream names the field by lowering the first letter of its name in Go.
            metadata[key].named('uID' if key == 'uid' else key).forbid('cannot be set')


def check_selector(selector: Field) -> None:
    check_labels(selector['matchLabels'])
    for requirement in selector.each('matchExpressions'):
        check_requirement(requirement)
        for value in requirement['values']:
            value.matches(names.label_value)


def check_requirement(requirement: Field, *, numeric: bool = False) -> None:
    """Validate a selector requirement's key, operator and number of values.

    Node selectors are `numeric`: they also know Gt and Lt.
    """
    operator = requirement['operator']
    values = requirement['values']
    if operator.value in {'In', 'NotIn'}:
        values.require("must be specified when `operator` is 'In' or 'NotIn'")
    elif operator.value in {'Exists', 'DoesNotExist'}:
        if values:
            values.forbidden("may not be specified when `operator` is 'Exists' or 'DoesNotExist'")
    elif not numeric or operator.value not in {'Gt', 'Lt'}:
        operator.invalid('not a valid selector operator')
    elif len(values) != 1:
        values.required("must be specified single value when `operator` is 'Lt' or 'Gt'")
    requirement['key'].matches(names.label_key)


def check_int_or_percent(field: Field, *, capped: bool = True) -> int:
    """Validate a number or a percentage, and return it without the percent sign. `capped` allows at most 100%."""
    if not isinstance(field.value, str):
        field.at_least(0)
        return field.number
    field.matches(formats.percent)
    if formats.percent(field.text):
        return int(field.text) if _INTEGER.fullmatch(field.text) else 0
    number = int(field.text[:-1][:_PERCENT_DIGITS_MAX])
    if capped and number > 100:
        field.invalid('must not be greater than 100%')
    return number


def check_wildcard(values: Field, what: str) -> None:
    if '*' in values and len(values) > 1:
        values.invalid(f"if '*' is present, must not specify other {what}")


def check_token_lifetime(seconds: Field) -> None:
    seconds.at_least(600, 'may not specify a duration less than 10 minutes')
    seconds.at_most(2**32, 'may not specify a duration larger than 2^32 seconds')


def check_conditions(conditions: Field) -> None:
    """Validate a list of metav1.Condition."""
    declarative = conditions.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS)
    unique([c.holding(c['type'].text) if declarative else c['type'] for c in conditions if declarative or c['type']])
    for condition in conditions:
        if not declarative or condition['type'].require('is required'):
            condition['type'].matches(names.label_key)
        if not declarative or condition['status'].require():
            condition['status'].exactly(*sorted(CONDITION_STATES))
        condition['observedGeneration'].at_least(0, 'must be greater than or equal to zero')
        condition['lastTransitionTime'].require('must be set')
        reason = condition['reason']
        if reason.require('must be set') and not _REASON.fullmatch(reason.text):
            reason.invalid(
                names.regex_error('a condition reason must start with alphabetic character', _REASON.pattern)
            )
        reason.max_bytes(1024)
        condition['message'].max_bytes(32 * 1024)


def check_named_ports(ports: Field) -> None:
    """Validate the fields that the ports of Services and Endpoints share."""
    for port in ports:
        if port['name'] or len(ports) > 1:
            port['name'].name(names.dns_label)
        port['port'].port()
        port['protocol'].choice(*PROTOCOLS)
        port['appProtocol'].if_set(names.label_key)


def check_ip(field: Field, check: names.NameCheck = formats.ip, stored: Collection[str] = ()) -> None:
    """Validate an IP address in a field that once took ambiguous ones. Those that are `stored` may stay."""
    strict = formats.ambiguous_ip(field.text) and field.text not in stored and field.gates.is_enabled(STRICT_ADDRESSES)
    field.matches(formats.ambiguous_ip if strict else check)


def check_cidr(field: Field, stored: Collection[str] = ()) -> None:
    strict = (
        formats.ambiguous_cidr(field.text) and field.text not in stored and field.gates.is_enabled(STRICT_ADDRESSES)
    )
    field.matches(formats.ambiguous_cidr if strict else formats.cidr)


def check_balancer_addresses(status: Field) -> None:
    for ingress in status['loadBalancer']['ingress']:
        for address in ingress.filled('ip'):
            check_ip(address)
        ingress['hostname'].optional(formats.host_name)


def balancer_warnings(obj: Obj, gates: Gates) -> list[str]:
    root = Root(obj, gates=gates)
    for ingress in root['status']['loadBalancer']['ingress']:
        warn_ip(ingress.holding(ingress.get('ip')))
    return [f'{found.field}: {found.message}' for found in root.errors]


def check_one_per_family(field: Field, values: Sequence[str], what: str = 'IP') -> None:
    if len(set(map(family_of, values))) < len(values):
        field.invalid(f'may specify no more than one {what} for each IP family')


def warn_ip(field: Field) -> None:
    plain = formats.without_leading_zeros(field.text)
    address = parse_ip(plain) if ':' in plain or plain != field.text else None
    if address and (is_mapped(address) or plain != field.text):
        future = 'will be considered invalid in a future Kubernetes release'
        verdict = 'is invalid' if field.gates.is_enabled(ungated.DECLARATIVE_ERRORS) else future
        field.warn(f'non-standard IP address "{field.text}" {verdict}: use "{unmapped(address)}"')
    elif address and str(address) != field.text:
        field.warn(f'IPv6 address "{field.text}" should be in RFC 5952 canonical format ("{address}")')


def warn_cidr(field: Field) -> None:
    network = parse_cidr(field.text)
    address = parse_ip(field.text.partition('/')[0])
    if network and address != network.network_address:
        meanings = f'"{network}" or "{address}/{network.max_prefixlen}"'
        field.warn(f'CIDR value "{field.text}" is ambiguous in this context (should be {meanings}?)')
    elif network and network.version == 6 and str(network) != field.text:
        field.warn(f'IPv6 CIDR value "{field.text}" should be in RFC 5952 canonical format ("{network}")')


def warn_keys(mapping: Field, warnings: Mapping[str, str]) -> None:
    """Warn about each key of a map that has a text in `warnings`."""
    for key in mapping.value or ():
        if key in warnings:
            mapping.entry(key).warn(warnings[key])
