"""The `Kubeling-Cause` request header: why a client makes a write. It is JSON, and all fields are optional.

The API server keeps it in the audit record and in the history. It is the client's own statement and grants nothing.
"""

import json
from typing import NamedTuple

from kcore.meta.gvk import Resource

CAUSE_HEADER = 'Kubeling-Cause'
CHARS_MAX = 8_000
"""A longer header is ignored. Common proxies refuse a header line over 8 KiB."""
_COMPACT = json.JSONEncoder(separators=(',', ':'))


class Cause(NamedTuple):
    command: str = ''
    """The command that made the write, for example `kctl scale`."""
    controller: str = ''
    reconcile: str = ''
    """An id that all writes of one reconcile share."""
    object: str = ''
    """An `object_reference` to the reconciled object."""
    trigger: str = ''
    """An `object_reference` to the version that started the reconcile."""
    verdicts: str = ''
    """The scheduler's filter results; see `FilterVerdict`."""

    def header(self) -> str:
        return _COMPACT.encode({k: v for k, v in zip(self._fields, self, strict=True) if v})

    @classmethod
    def parse(cls, header: str) -> Cause:
        """Parse the header. Unknown and malformed fields are left out."""
        try:
            found = json.loads(header)
        except ValueError, RecursionError:
            return cls()
        fields = found.items() if isinstance(found, dict) else ()
        return cls(**{k: v for k, v in fields if k in cls._fields and isinstance(v, str) and v.isprintable()})


def object_reference(resource: Resource, key: str, version: str = '') -> str:
    """A reference such as `apps/deployments/default/web@42`: [group/]plural/[namespace/]name@[resourceVersion]."""
    return f'{resource.group}/{resource.plural}/{key}@{version}'.removeprefix('/')


class FilterVerdict(NamedTuple):
    """What the scheduler's filters say about a group of nodes.

    Text form: `2;node-1,node-2;NodePorts=;NodeResourcesFit=Insufficient cpu`. A `|` separates groups.
    """

    total: int
    nodes: tuple[str, ...]
    """The names of the group's first few nodes."""
    filters: dict[str, str]
    """The reason for the rejection, by filter. It is empty if the nodes pass."""

    def text(self) -> str:
        return ';'.join((str(self.total), ','.join(self.nodes), *(f'{k}={v}' for k, v in self.filters.items())))

    @classmethod
    def parse_all(cls, text: str) -> list[FilterVerdict]:
        """Parse the text form of several verdicts; empty for a malformed text."""
        try:
            return [
                cls(int(total), tuple(filter(None, nodes.split(','))), dict(f.split('=', 1) for f in filters))
                for total, nodes, *filters in (group.split(';') for group in text.split('|'))
            ]
        except ValueError:
            return []
