"""Shows a build's steps and the output of its commands."""

import base64
import hashlib
import json
import re
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from kcore.env import Clock
from kcore.escaping import raw

TITLE_CHARS = 160
LINE_BYTES_MAX = 1 << 16
TAIL_LINES = 30
SECRET_LINE_BYTES_MIN = 8
"""The shortest line of a multi-line secret that is masked in the output. A single brace is not."""
NOTE_PERIOD_S = 2.0


class Progress:
    """Prints a build's progress on standard error. A quiet build shows only the last lines of a failed step."""

    def __init__(self, clock: Clock, *, quiet: bool, secrets: Iterable[bytes] = ()) -> None:
        self._clock = clock
        self._quiet = quiet
        self._tail = deque[str](maxlen=TAIL_LINES)
        self.last_output = deque[str](maxlen=TAIL_LINES)
        """The last lines that the current step's command has written."""
        self._warned: set[str] = set()
        self._rest = b''
        self._noted_s = 0.0
        masked = set[bytes]()
        for lines in ([line.strip() for line in secret.strip().splitlines()] for secret in secrets):
            masked.update(line for line in lines if len(lines) == 1 or len(line) >= SECRET_LINE_BYTES_MIN)
        self._masked = sorted(masked, key=len, reverse=True)

    def say(self, text: str) -> None:
        if self._quiet:
            self._tail.append(text)
        else:
            print(text.encode(errors='replace').decode(), file=sys.stderr, flush=True)

    def warn(self, text: str) -> None:
        """Show a warning once, also in a quiet build."""
        if text not in self._warned:
            self._warned.add(text)
            self._warning(text.encode(errors='replace').decode())

    def _warning(self, text: str) -> None:
        print(f'Warning: {text}', file=sys.stderr, flush=True)

    def cached(self) -> None:
        """Show that the cache has the result of the current step."""
        self.say('  cached')

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        self._tail.clear()
        self.last_output.clear()
        title = re.sub(r'\s+', ' ', title)
        self.say(title if len(title) <= TITLE_CHARS else f'{title[: TITLE_CHARS - 3]}...')
        began_s = self._noted_s = self._clock.monotonic()
        try:
            yield
        except Exception:
            self._flush()
            print(*(f'{line}\n' for line in self._tail), sep='', end='', file=sys.stderr, flush=True)
            raise
        self._flush()
        took_s = self._clock.monotonic() - began_s
        if took_s >= 1:
            self.say(f'  done in {took_s:.1f} s')

    def note(self, text: str) -> None:
        """Show how far a step has got, unless that was done a moment ago."""
        now_s = self._clock.monotonic()
        if now_s - self._noted_s >= NOTE_PERIOD_S:
            self._noted_s = now_s
            self.say(f'  {text}')

    def output(self, data: bytes) -> None:
        """Show the complete lines of a command's output. Lines that it overwrites are shown only now and then."""
        text = self._rest + data
        for secret in self._masked:
            text = text.replace(secret, b'****')
        *lines, self._rest = text.split(b'\n')
        for line in lines:
            self._show(line)
        overwritten, _, last = self._rest[:-1].rpartition(b'\r')
        if overwritten:
            self.note(f'| {_visible(overwritten)}')
            self._rest = last + self._rest[-1:]
        kept = max(map(len, self._masked), default=1)
        if len(self._rest) > LINE_BYTES_MAX + kept:
            self._show(self._rest[:-kept])  # the end may be the beginning of a secret
            self._rest = self._rest[-kept:]

    def _show(self, line: bytes) -> None:
        self.last_output.append(_visible(line))
        with raw():  # a log, with its colours
            self.say(f'  | {self.last_output[-1]}')

    def _flush(self) -> None:
        if self._rest:
            self._show(self._rest)
        self._rest = b''


class JsonProgress(Progress):
    """Prints a build's progress as JSON lines. Source: SolveStatus in BuildKit's client/graph.go."""

    def __init__(self, clock: Clock, secrets: Iterable[bytes] = ()) -> None:
        super().__init__(clock, quiet=False, secrets=secrets)
        self._vertex: dict[str, object] = {}
        self._count = 0

    def say(self, text: str) -> None:
        data = _base64(text.removeprefix('  | ') + '\n')
        _emit('logs', {'vertex': self._vertex.get('digest'), 'stream': 1, 'data': data, 'timestamp': self._now()})

    def _warning(self, text: str) -> None:
        _emit('warnings', {'vertex': self._vertex.get('digest'), 'level': 1, 'short': _base64(text)})

    def cached(self) -> None:
        self._vertex['cached'] = True

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        self.last_output.clear()
        self._count += 1
        digest = hashlib.sha256(ascii((self._count, title)).encode()).hexdigest()
        self._vertex = {'digest': f'sha256:{digest}', 'name': title, 'started': self._now()}
        _emit('vertexes', self._vertex)
        try:
            yield
        except Exception as e:
            self._vertex['error'] = str(e)
            raise
        finally:
            self._flush()
            _emit('vertexes', self._vertex | {'completed': self._now()})

    def _now(self) -> str:
        return self._clock.wall().isoformat()


def _emit(kind: str, entry: dict[str, object]) -> None:
    fields = {name: value for name, value in entry.items() if value is not None}
    print(json.dumps({kind: [fields]}), file=sys.stderr, flush=True)


def _base64(text: str) -> str:
    return base64.b64encode(text.encode(errors='replace')).decode()


def _visible(line: bytes) -> str:
    return line.rstrip(b'\r').rpartition(b'\r')[2].decode(errors='replace')
