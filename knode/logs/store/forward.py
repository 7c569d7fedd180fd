"""Forwards stored lines to another system. The store is the buffer, and it records what a target has accepted."""

import asyncio
from functools import partial
from typing import NoReturn

from kcore import textfile
from kcore.backoff import Backoff
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.network import trust
from kcore.network.calls import Client, NoReply, Reply, call
from kcore.network.proxy_choice import ProxyChoice
from knode.logs.store.collector import BATCH_S, LogCollector
from knode.logs.store.store import DamagedBlock, Store
from knode.logs.store.targets import TARGETS, Retry, Run
from knode.node.config import NodeConfig

BATCH_BYTES = 512 << 10
"""Most bytes of lines and labels in one request. A proxy in front of a target often allows 1 MiB."""
LINE_OVERHEAD_BYTES = 200
BATCH_STREAMS = 500
REQUEST_S = 30.0
ANSWER_BYTES_MAX = 8 << 20


class LogForwarder:
    """Sends stored log lines to one external system."""

    def __init__(self, config: NodeConfig, env: Env, collector: LogCollector, name: str) -> None:
        self._config = config
        self._env = env
        self._collector = collector
        self._name = name
        self._target = TARGETS[name]
        self._url = config.log_targets[name]
        try:
            self._tls = trust.foreign_client(
                cafile=str(config.log_forward_ca or '') or None, setting='--log-forward-ca'
            )
        except OSError as e:
            raise BadSetting(f'--log-forward-ca {config.log_forward_ca}: {e}') from e

    async def run(self) -> NoReturn:
        collector = self._collector
        backoff = Backoff(0.5, 30.0, self._env.rng)
        async with Client(self._env, 1, ProxyChoice(self._env.clock)) as client:
            while True:
                written = collector.written
                try:
                    store = await collector.current()
                    while store is not None and await self._send(client, store):
                        backoff.reset()
                except (Retry, NoReply, OSError, ValueError) as e:
                    collector.warn('LogForwardingFailed', f'Logs wait for {self._name}: {e}')
                    await asyncio.sleep(backoff.next())
                    continue
                if not collector.pending:
                    await written.wait()
                await asyncio.sleep(BATCH_S)

    async def _send(self, client: Client, store: Store) -> bool:
        """Send one batch. Returns False if nothing was left to send."""
        offload = self._env.disk.offload
        runs, positions = await offload(self._batch, store)
        lines = sum(len(run.lines) for run in runs)
        if lines:
            reply = await self.post(client, await offload(self._target.encode, runs))
            rejected = self._target.rejections(reply.status, reply.body, lines)
            self._collector.metrics.forwarded.labels(self._name, 'accepted').inc(lines - len(rejected))
            self._collector.metrics.forwarded.labels(self._name, 'rejected').inc(len(rejected))
            if rejected:
                self._collector.warn('LogsRejected', f'{self._name} rejected log lines: {rejected[0][:300]}')
        await offload(store.mark_sent, self._name, positions)
        return bool(positions)

    async def post(self, client: Client, body: bytes) -> Reply:
        """Send one request to the target. Raises NoReply."""
        options = {'data': body, 'headers': self._headers(), 'ssl': self._tls}
        return await call(partial(client.send, 'POST', self._url, bytes_max=ANSWER_BYTES_MAX, **options), REQUEST_S)

    def _headers(self) -> dict[str, str]:
        """The request headers. Their file is read for each request, so that a token can be replaced."""
        path = self._config.log_forward_headers_file
        text = textfile.decode(self._env.disk.read(path), path) if path else ''
        pairs = [line.partition(':') for line in text.splitlines()]
        if any(name.strip() and not colon for name, colon, _ in pairs):
            raise ValueError(f'each line of {path} must be NAME: VALUE')
        given = {name.strip(): value.strip() for name, colon, value in pairs if colon}
        return {'Content-Type': self._target.content_type, **given}

    def _batch(self, store: Store) -> tuple[list[Run], dict[int, int]]:
        """Read the next batch of unsent lines, and return it with each stream's position after it. Blocking."""
        runs: list[Run] = []
        positions = {}
        bytes_left = BATCH_BYTES
        for stream, sent in store.unsent(self._name, BATCH_STREAMS):
            for span in store.spans(stream, line=sent):
                try:
                    block = store.read(span)
                    lines = list(zip(block[1](), block[0].split(b'\n'), strict=True)) if block else []
                except DamagedBlock:  # searches report it
                    continue
                for taken, (_, text) in enumerate(lines, 1):
                    bytes_left -= len(text) + len(stream.encoded_labels) + LINE_OVERHEAD_BYTES
                    if bytes_left <= 0:
                        positions[stream.id] = span.line + taken
                        return [*runs, Run(stream, span.line, lines[:taken])], positions
                runs.append(Run(stream, span.line, lines))
            positions[stream.id] = stream.lines
        return runs, positions
