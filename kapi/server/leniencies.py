"""Records the gap `api-requests` for a request that has succeeded only here; see `kapi.leniency`."""

from kapi.leniency import Leniency, LenientCase
from kapi.server.context import Context
from kcore.contracts.gaps import Gap

_READS = ('get', 'list', 'watch')
_COMPONENTS = ('system:kube-', 'system:node:')
"""They use a kind only because discovery lists it. The other cases follow from the user's templates and policies."""


def record_warned(ctx: Context) -> None:
    """Record the cases among the warnings of a write. A client may read a kind only because discovery lists it."""
    for warning in () if ctx.info.verb in _READS else ctx.warnings:
        if isinstance(warning, Leniency):
            _record(ctx, warning.case)


def _record(ctx: Context, case: LenientCase) -> None:
    if ctx.kind is None or (case is LenientCase.EARLY_KIND and ctx.user.name.startswith(_COMPONENTS)):
        return
    r = ctx.kind.resource
    namespace = ctx.info.namespace if r.namespaced else ''
    name = ctx.info.name or ctx.new_name or '*'
    subject = f'{r.kind} {namespace}/{name}' if namespace else f'{r.kind} {name}'
    ctx.server.gaps.record_case(Gap.API_REQUESTS, case.value, subject)
