"""The routes `/kubeling/yaml/{write,read,locate}`, which convert for the dashboard. They touch no stored object."""

from collections.abc import Callable
from functools import partial

import orjson

from kapi.errors import BadRequest, MethodNotAllowed, UnknownPath
from kapi.registry.options import text
from kapi.server.bodies import parse_json, read_body
from kapi.server.context import Context, Reply
from kapi.ui import texts
from kcore.meta.objects import Obj

PATH = '/kubeling/yaml/'


async def route(ctx: Context) -> Reply:
    """Convert the request's body in a thread. Raises BadRequest, MethodNotAllowed, TooLarge, UnknownPath."""
    convert = _conversion(ctx)
    if ctx.raw.method != 'POST':
        raise MethodNotAllowed
    body = await read_body(ctx)
    return Reply(await ctx.server.env.disk.offload(lambda: orjson.dumps(convert(body))))


def _conversion(ctx: Context) -> Callable[[bytes], Obj]:
    match ctx.info.path.removeprefix(PATH):
        case 'write':
            return lambda body: texts.write(parse_json(body))
        case 'read':
            return texts.read
        case 'locate':
            document = text(ctx.info.query, 'document') or '0'
            if not document.isdecimal() or len(document) > len(str(texts.VALUES_MAX)):
                raise BadRequest('document must be the index of a document')
            return partial(texts.locate, document=int(document), fields=ctx.info.query.get('field', ()))
    raise UnknownPath(ctx.info.path)
