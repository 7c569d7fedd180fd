"""Two examples of subresources.

`deployments/pause` lets a role pause rollouts and change nothing else. `deployments/images` returns plain text.
"""

from collections.abc import Iterator

from kapi.registry.broken import forbidden
from kapi.registry.kind import Kind
from kapi.registry.strategy import Invalid
from kapi.registry.write import Part
from kapi.server.context import Context, Reply
from kcore.meta.objects import Obj, get_path


def copy_paused(wanted: Obj, stored: Obj) -> None:
    stored['spec']['paused'] = bool(get_path(wanted, 'spec.paused'))


def validate(new: Obj, old: Obj) -> Iterator[Invalid]:
    if old['spec'].get('paused') and not new['spec'].get('paused'):
        yield forbidden('spec.paused', 'this subresource cannot resume a rollout')


PAUSE = Part(copy_paused, validate)


async def images(ctx: Context, kind: Kind) -> Reply:
    entry = await ctx.server.registry.get(kind, ctx.info.namespace, ctx.info.name)
    containers = entry.obj['spec']['template']['spec']['containers']
    return Reply(' '.join(c['image'] for c in containers).encode(), content_type='text/plain')
