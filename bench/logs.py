"""The log store of one node: 1 GB from 100 pods over a day, then searches in it.

The agent's writer reads CRI files in a process of its own, whose CPU time and peak memory are reported. Sizes and
rates count the text of the lines, without the 40 bytes that CRI puts before each. Six formats take turns; one is free
text. Blocks are compressed one by one, so reusing the generated text for later blocks gains nothing.
"""

import itertools
import multiprocessing
import os
import random
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from prometheus_client import CollectorRegistry

from bench.common import Settings
from bench.figures import Figures, emit
from kcore.env import Env
from kcore.logql.model import SECOND, Search, format_nano
from tests.lab import progress
from tests.lab.usage import peak_rss_mb, rss_mb

PODS = 100
HOURS = 24
HOUR = 3600 * SECOND
START = 1_767_225_600 * SECOND
RARE, RARE_ID = 'segfault', '7f3a9c0de1b24455'
"""Search terms that occur in only three lines, one of them in the last hour."""
SEARCHES = {
    'rare word, all': (f'{{}} |= "{RARE}"', HOURS, 3),
    'rare word, last hour': (f'{{}} |= "{RARE}"', 1, 1),
    'rare word in any case, all': (f'{{}} |~ "(?i){RARE}"', HOURS, 3),
    'hexadecimal id, all': (f'{{}} |= "{RARE_ID}"', HOURS, 3),
    'frequent word, newest 100': ('{} |= "timeout"', HOURS, 100),
    'regexp, last hour': (r'{} |~ `seg\w+ at \d`', 1, 1),
    'volume by level, last hour': ('sum by (detected_level) (count_over_time({}[1m]))', 1, 0),
}
"""Query, hours and the expected number of lines."""


def formats(rng: random.Random) -> list[Callable[[], str]]:
    letters = 'eeeetttaaaooiinnsshhrrdlcumwfgypbvk'
    words = [''.join(rng.choices(letters, k=rng.randint(2, 10))) for _ in range(2000)]
    words[20] = 'timeout'
    zipf = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))
    n = rng.randrange

    def prose(count: int) -> str:
        return ' '.join(rng.choices(words, cum_weights=zipf, k=count))

    def any_of(*choices: str) -> Callable[[], str]:
        return lambda: rng.choice(choices)

    message = any_of(*(prose(6) for _ in range(40)))
    name = any_of(*words[15:35])
    level = any_of(*['info'] * 16, 'debug', 'debug', 'warn', 'error')
    ticks = itertools.accumulate(n(2 * SECOND) for _ in itertools.count())

    def now() -> str:
        return format_nano(START + next(ticks))[:23]

    return [
        lambda: (
            f'10.0.{n(8)}.{n(256)} - - [{now()}] "GET /api/{name()}/{n(10**5)} HTTP/1.1" 200 {n(9000)} "-" '
            f'"Mozilla/5.0 (X11; Linux x86_64) Firefox/{120 + n(9)}.0"'
        ),
        lambda: (
            f'{{"ts":"{now()}Z","level":"{level()}","msg":"{message()}","trace_id":"{n(2**128):032x}",'
            f'"user":"user{n(999)}","duration_ms":{n(3000) / 10}}}'
        ),
        lambda: f'ts={now()}Z level={level()} caller={name()}.go:{n(400)} msg="{message()}" request={n(2**64):016x}',
        lambda: f'{now()} {level().upper()} [http-nio-8080-exec-{n(16)}] com.example.{name()}.Service - {message()}',
        lambda: f'I0101 {now()[11:]}       1 controller.go:{n(90)}] "{message()}" pod="shop/{name()}-{n(2**32):08x}"',
        lambda: f'{now()} {prose(14)}',
    ]


def hour_of(line: Callable[[], str], size: int, rng: random.Random) -> bytes:
    """CRI records with `size` bytes of text, and `HOUR` in place of their date and hour."""
    lines = []
    while size > 0:
        lines.append(line())
        size -= len(lines[-1]) + 1
    times = sorted(rng.randrange(HOUR) for _ in lines)
    return ''.join(
        f'HOUR{format_nano(t)[13:]} stdout F {text}\n' for t, text in zip(times, lines, strict=True)
    ).encode()


def write_hours(paths: list[Path], size: int) -> Iterator[int]:
    """Write the logs hour by hour, rotating them each time, and yield the bytes of text of each hour."""
    rng = random.Random(1)
    texts = [hour_of(line, size // HOURS // len(paths), rng) for line in formats(rng)]
    for hour in range(HOURS):
        written = 0
        for number, (path, text) in enumerate(zip(paths, itertools.cycle(texts))):
            planted = hour % 10 == 3 and number == hour % len(paths)
            rare = f'HOUR:59:59.999999999Z stdout F {RARE} at {RARE_ID}\n'.encode() * planted
            records = (text + rare).replace(b'HOUR', format_nano(START + hour * HOUR)[:13].encode())
            path.replace(f'{path}.1')
            path.write_bytes(records)
            written += len(records) - 40 * records.count(b'\n')
        yield written


def measure(root: Path, pods: int, size: int) -> dict[str, dict[str, float]]:
    before = rss_mb(os.getpid())
    from knode.logs.store import search, settings, source, writer  # noqa: PLC0415 — their memory counts

    (root / 'pods').mkdir()
    sources = []
    for number in range(pods):
        labels = {'namespace': f'team-{number % 8}', 'pod': f'app-{number}', 'container': 'main', 'node': 'node-1'}
        sources.append(source.Source(root / 'pods' / str(number) / 'main' / '0.log', labels.copy))
    retention = settings.Retention(1 << 30, 7 * 24 * HOUR)
    metrics = settings.Metrics(CollectorRegistry())
    copier = writer.Writer(Env.real(), root / 'logstore', retention, metrics)
    text = cpu = wall = 0.0
    for written in write_hours([s.path for s in sources], size):
        cpu = cpu - time.process_time()
        wall = wall - time.perf_counter()
        left = sources
        while left:
            copier.copy(left)
            left = [s for s in left if s.behind]
        text = text + written / 1e6
        cpu = cpu + time.process_time()
        wall = wall + time.perf_counter()
    shutil.rmtree(root / 'pods')  # the searches find deleted pods
    disk = sum(file.stat().st_size for file in (root / 'logstore').iterdir()) / 1e6
    found = {'ingest': {'mb': text, 'mb_per_cpu_s': text / cpu, 'mb_per_s': text / wall, 'disk_pct': 100 * disk / text}}
    for case, (query, hours, expected) in SEARCHES.items():
        end = START + HOURS * HOUR
        asked = Search('lines', query, end - hours * HOUR, end, step=60 * SECOND)
        cpu = time.process_time()
        wall = time.perf_counter()
        answer = search.Searcher(copier.store, asked, lambda: None).answer()
        found[case] = {'cpu_ms': 1e3 * (time.process_time() - cpu), 'ms': 1e3 * (time.perf_counter() - wall)}
        assert len(answer['entries']) == expected if expected else answer['ranges'][0], case
    return found | {'memory': {'added_peak_mb': peak_rss_mb(os.getpid()) - before}}


def run(settings: Settings) -> None:
    pods, size = (6, 10**6) if settings.smoke else (PODS, 10**9)
    progress.only_step('storing and searching', 2 + size / 25e6)
    with tempfile.TemporaryDirectory() as root, ProcessPoolExecutor(1, multiprocessing.get_context('spawn')) as pool:
        for case, values in pool.submit(measure, Path(root), pods, size).result().items():
            figures = Figures()
            figures.add(**values)
            emit('logs', case, figures)
