"""/healthz, /livez, /readyz: named checks, `ok` in plain text, every line with `?verbose`."""

from collections.abc import Mapping

from kapi.errors import UnknownPath
from kapi.registry.options import Query, query_flag
from kapi.server.context import Reply
from kapi.server.metrics import HealthMetrics
from kapi.server.services import Check

TEXT = 'text/plain; charset=utf-8'


async def health(path: str, query: Query, checks: Mapping[str, Check], results: HealthMetrics) -> Reply:
    """Answer a health path such as `/readyz` or `/readyz/<name>`. Raises UnknownPath for an unknown check."""
    _, endpoint, *rest = path.split('/')
    wanted = checks
    if rest:
        if rest[0] not in checks:
            raise UnknownPath(path)
        wanted = {rest[0]: checks[rest[0]]}
    excluded = set(query.get('exclude', ()))
    lines: list[str] = []
    failed = False
    for name, check in wanted.items():
        if name in excluded:
            lines.append(f'[+]{name} excluded: ok')
            continue
        why = await check()
        results.note(name, endpoint, passed=not why)
        failed = failed or bool(why)
        lines.append(f'[-]{name} failed: {why}' if why else f'[+]{name} ok')
    unknown = sorted(excluded - set(wanted))
    if unknown:
        listed = ','.join(f'"{name}"' for name in unknown)
        lines.append(f'warn: some health checks cannot be excluded: no matches for {listed}')
    if failed:
        return Reply('\n'.join([*lines, f'{endpoint} check failed', '']).encode(), 500, TEXT)
    if 'verbose' in query and (query_flag(query, 'verbose') or query['verbose'][0] == ''):
        return Reply('\n'.join([*lines, f'{endpoint} check passed', '']).encode(), 200, TEXT)
    return Reply(b'ok', 200, TEXT)
