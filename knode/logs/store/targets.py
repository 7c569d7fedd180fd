"""The wire formats of the systems to which logs are forwarded. Pure."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

import orjson

from kcore.logql.fields import level
from kcore.logql.model import OWN_LABELS
from knode.logs.store.records import time_of
from knode.logs.store.store import Stream


class Run(NamedTuple):
    """Consecutive lines of a stream."""

    stream: Stream
    line: int
    lines: list[tuple[bytes, bytes]]
    """The time stamp and text of each line."""


class Retry(Exception):
    """Forwarding failed, but the target may accept the same lines later."""


class Target(Protocol):
    """The wire format of a system to which logs are forwarded."""

    content_type: str

    def encode(self, runs: Sequence[Run]) -> bytes: ...

    def rejections(self, status: int, body: bytes, lines: int) -> list[str]:
        """The reason for each line that the target will never accept. Raises Retry."""


class Elasticsearch:
    """The bulk API, with the field names of Filebeat. Each line has a fixed id, so a repeated line is a conflict."""

    content_type = 'application/x-ndjson'

    def encode(self, runs: Sequence[Run]) -> bytes:
        body = bytearray()
        for run in runs:
            labels = run.stream.labels
            stream = labels.pop('stream')
            namespace = labels.pop('namespace')
            names = {part: {'name': labels.pop(part)} for part in ('pod', 'container', 'node')}
            common = {'stream': stream, 'kubernetes': {'namespace': namespace, **names, 'labels': labels}}
            for number, (stamp, text) in enumerate(run.lines, run.line):
                own = {'@timestamp': f'{stamp.decode()}Z', 'message': text.decode(errors='replace')}
                document = orjson.dumps({**own, 'log': {'level': level(text)}, **common})
                body += b'{"create":{"_id":"%x-%d"}}\n%s\n' % (run.stream.id, number, document)
        return bytes(body)

    def rejections(self, status: int, body: bytes, lines: int) -> list[str]:
        try:
            items = [item['create'] for item in orjson.loads(body)['items']] if status == 200 else []
            failed = [(item['status'], str(item.get('error'))) for item in items if item['status'] not in (201, 409)]
        except ValueError, LookupError, TypeError:
            raise Retry(_text(status, body)) from None
        if len(items) != lines:
            raise Retry(_text(status, body))
        for code, error in failed:
            if code != 400:
                raise Retry(_text(code, error.encode()))
        return [error for _, error in failed]


class Loki:
    """The push API, in JSON. Loki drops a line that it already has with the same time and labels."""

    content_type = 'application/json'
    LABELS_MAX = 14
    """Most labels of a stream. Loki accepts 15 by default (`max_label_names_per_series`), and adds `service_name`."""

    def encode(self, runs: Sequence[Run]) -> bytes:
        streams = []
        for run in runs:
            labels = sorted(run.stream.labels.items(), key=lambda label: label[0] not in OWN_LABELS)
            values = [(str(time_of(stamp)), text.decode(errors='replace')) for stamp, text in run.lines]
            streams.append({'stream': dict(labels[: self.LABELS_MAX]), 'values': values})
        return orjson.dumps({'streams': streams})

    def rejections(self, status: int, body: bytes, lines: int) -> list[str]:
        """Return a reason for each rejected line, or raise Retry.

        A 400 counts as a rejection of all lines: Loki has stored the valid ones, but does not say how many.
        """
        if status not in (200, 204, 400):
            raise Retry(_text(status, body))
        return [_text(status, body)] * lines if status == 400 else []


TARGETS: dict[str, Target] = {'elasticsearch': Elasticsearch(), 'loki': Loki()}


def _text(status: int, body: bytes) -> str:
    return f'status {status}: {body[:300].decode(errors="replace").strip()}'
