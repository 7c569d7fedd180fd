"""Replaces what must differ between two real clusters: uids, times, versions, allocations and random suffixes.

Only random uids and recent times are masked, so a case's own constants are compared. An address or a port that both
sides' requests contain is compared too. `null` in an object is read as absent.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Any

from kcore.ip import ip_ranges, within

_UID = re.compile(r'[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}')
_TIME = re.compile(r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z')
_CREDENTIAL = re.compile('^(X509SHA256)=[0-9a-f]{64}$')
_ADDRESS = re.compile(r'\b\d+\.\d+\.\d+\.\d+\b|\b[0-9a-f]{4}(?::+[0-9a-f]{1,4})+(?:::)?')
_NODE_PORT = re.compile(r'(?<=\d:)3\d{4}(?=/)')
_AGE = re.compile(r'\b(?:\d+m)?\d+s\b|^\d+m$')
_SUFFIX = '[bcdfghjklmnpqrstvwxz2456789]{5}(?![a-z0-9])'
_GENERATE_NAME = re.compile(r'generateName"?: ?"?([^"\n]+)')
_OPAQUE = frozenset({'resourceVersion', 'continue', 'token'})
_PORTS = frozenset({'nodePort', 'healthCheckNodePort'})
_OPENSHIFT_SOURCE = {
    'configMap': {'name': 'openshift-service-ca.crt', 'items': [{'key': 'service-ca.crt', 'path': 'service-ca.crt'}]}
}
"""What OpenShift's build of kube-apiserver adds to every pod's token volume."""
RECENT = timedelta(days=2)


class Mask:
    """Masks the answers to one request. `sent` has the words that the requests to both sides contain."""

    def __init__(self, sent: str = '', service_cidr: str = '127.96.0.0/16') -> None:
        self._sent = sent
        self._services = ip_ranges(service_cidr)
        prefixes = ['kube-api-access-', *(name[:58] for name in _GENERATE_NAME.findall(sent))]
        self._generated = re.compile(f'({"|".join(map(re.escape, prefixes))}){_SUFFIX}')

    def __call__(self, value: Any, key: str = '') -> Any:
        if isinstance(value, dict):
            return {self.text(k): self(v, k) for k, v in value.items() if v is not None}
        if isinstance(value, list):
            if key == 'columnDefinitions':  # upstream's descriptions are not ours to copy
                return [{k: v for k, v in column.items() if k != 'description'} for column in value]
            return [self(item, key) for item in value if item != _OPENSHIFT_SOURCE]
        if isinstance(value, str):
            if key in _OPAQUE and value:
                return f'<{key}>'
            if key == 'cells':
                value = _NODE_PORT.sub('<port>', _AGE.sub('<age>', value))
            return self.text(value)
        if (
            key in _PORTS and isinstance(value, int) and 30000 <= value < 33000
        ):  # upstream's dry runs count on from 32768
            return '<port>' if self._allocated(str(value)) else value
        return value

    def text(self, text: str) -> str:
        if len(text) < 6:
            return text
        text = _UID.sub(lambda found: '<uid>' if found[0][14] == '4' else found[0], text)
        text = _CREDENTIAL.sub(r'\1=<credential>', text)
        text = _TIME.sub(lambda found: '<time>' if _recent(found[0]) else found[0], text)
        text = _ADDRESS.sub(lambda found: self._address(found[0]), text)
        return self._generated.sub(r'\1<random>', text)

    def _allocated(self, text: str) -> bool:
        return text not in self._sent

    def _address(self, text: str) -> str:
        if not (within(text, self._services) and self._allocated(text)):
            return text
        return '<IPv6 address>' if ':' in text else '<address>'


def _recent(text: str) -> bool:
    try:
        return abs(datetime.fromisoformat(text) - datetime.now(UTC)) < RECENT
    except ValueError:
        return False
