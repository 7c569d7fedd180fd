"""The parsers and checks of single settings.

A parser raises ValueError with a phrase that follows the option's name. A check raises ClusterError with a sentence.
"""

import os
import re

from kcore.bad_setting import BadSetting
from kcore.contracts import nodemounts
from kcore.contracts.machines import TAINT_EFFECTS, taint_of
from kcore.contracts.private import PublishedPort
from kcore.env import Env
from kcore.meta import names
from kubeling.cluster.errors import ClusterError

Texts = tuple[str, ...]
PORT_MAX = 65535
MIRROR_FORM = '[REGISTRY=]URL'
INSECURE_FORM = 'HOST[:PORT]|CIDR'
_HOST = r'(?:[A-Za-z0-9][A-Za-z0-9.-]*|\[[0-9a-fA-F:]+\])(?::(\d{1,5}))?'


def not_empty(text: str) -> str:
    if not text.strip():
        raise ValueError('it is empty.')
    return text


def absolute(path: str) -> str:
    """The absolute form of a path. An empty one stays empty."""
    return path and os.path.abspath(os.path.expanduser(path))


def comma_list(text: str) -> Texts:
    return tuple(part.strip() for part in text.split(','))


def comma_set(text: str) -> Texts:
    return tuple(sorted(set(comma_list(text)) - {''}))


def comma_lists(texts: Texts) -> Texts:
    """The items of all texts, without the empty ones."""
    return tuple(item for text in texts for item in comma_list(text) if item)


def mirrors(texts: Texts) -> Texts:
    for text in texts:
        _require_form(text, rf'(?:{_HOST}=)?https?://{_HOST}(?:/[\w./-]*)?', MIRROR_FORM)
    return texts


def insecure_registries(texts: Texts) -> Texts:
    from knode.images.door.registry_settings import network_of  # noqa: PLC0415 — few commands have the option

    for text in texts:
        if network_of(text) is None:
            _require_form(text, _HOST, INSECURE_FORM)
    return texts


def _require_form(text: str, pattern: str, form: str) -> None:
    """Refuse a text that does not match. Each group of the pattern is a port."""
    match = re.fullmatch(pattern, text)
    if match is None or any(int(port) > PORT_MAX for port in match.groups('0')):
        raise ValueError(f'{text!r} is not {form}')


def published_ports(texts: Texts) -> Texts:
    found = tuple(dict.fromkeys(text.removesuffix('@loadbalancer') for text in texts))  # k3d's form
    for text in found:
        PublishedPort.parse(text)
    return found


def mounts(texts: Texts) -> Texts:
    return tuple(dict.fromkeys(map(_mount, texts)))


def _mount(text: str) -> str:
    machine, colon, rest = text.partition(':')
    if colon:
        text = f'{absolute(machine)}:{rest}'
    nodemounts.parse(text)
    if ',' in text:
        raise ValueError(f'{text!r} has a comma; repeat the option for each path')
    return text


def devices(texts: Texts) -> Texts:
    """Each entry as `NAME=COUNT`, or as the absolute path of a file."""
    from knode.node.devices.declared import is_path, load_device_groups  # noqa: PLC0415 — few commands have devices

    entries = tuple(absolute(one) if is_path(one) else one for one in comma_lists(texts))
    try:
        load_device_groups(entries, Env.real())
    except BadSetting as e:
        raise ValueError(str(e).removeprefix('--devices: ')) from None
    return entries


def taints(texts: Texts) -> Texts:
    given = comma_lists(texts)
    for text in given:
        taint = taint_of(text)
        if taint['effect'] not in TAINT_EFFECTS:
            raise ValueError(f'{text!r} must end with :{", :".join(TAINT_EFFECTS[:-1])} or :{TAINT_EFFECTS[-1]}')
        for part, complaint in names.labels({taint['key']: taint.get('value', '')}):
            raise ValueError(f'{part!r}: {complaint}')
    if len({(taint['key'], taint['effect']) for taint in map(taint_of, given)}) < len(given):
        raise ValueError('two taints have the same key and effect')
    return given


def check_name(name: str) -> None:
    if not re.fullmatch(r'[a-z](?:[-a-z0-9]{0,48}[a-z0-9])?', name):
        raise ClusterError(f'--name: {name!r} is no name: small letters, digits and hyphens, beginning with a letter.')


def check_image_sources(sources: Texts) -> None:
    if sorted(sources) not in (['registry'], ['catalogue'], ['catalogue', 'registry']):
        text = ','.join(sources)
        raise ClusterError(f'--image-sources must be registry, catalogue or both with a comma between, not {text!r}.')


def check_without(parts: Texts) -> None:
    if not set(parts) <= {'controllers', 'scheduler'}:
        text = ','.join(parts)
        raise ClusterError(f'--without must be controllers, scheduler or both with a comma between, not {text!r}.')


def check_labels(labels: str) -> None:
    pairs = (pair.partition('=') for pair in labels.split(',') if pair)
    for text, complaint in names.labels({key: value for key, _, value in pairs}):
        raise ClusterError(f'--labels: {text!r}: {complaint}.')


def check_tls_sans(hosts: Texts) -> None:
    for host in hosts:
        if names.ip_address(host) and names.dns_subdomain(host.lower().removeprefix('*.')):
            raise ClusterError(f'--tls-san: {host!r} is neither a host name nor an IP address.')
