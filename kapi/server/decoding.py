"""From a request body to an object of the kind that the URL names, with the strictness that was asked for."""

from functools import partial

from kapi.errors import BadRequest, UndecodableObject, UnsupportedMediaType
from kapi.registry.kind import Kind
from kapi.registry.normal import empty_value_paths
from kapi.registry.options import FieldValidation, WriteOptions
from kapi.schemas import protobuf
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.decode import DecodeError, as_object, parse_json
from kapi.server import audit
from kapi.server.bodies import note_size, read_body, yaml_value
from kapi.server.context import Context
from kapi.server.negotiation import JSON, YAML, body_media
from kapi.server.yamlbody import NotYaml
from kcore.features.gates import Gates
from kcore.meta.gvk import SECRETS, Resource
from kcore.meta.objects import Obj
from kcore.protobuf import ProtobufError

SUMMARY_BYTES = 30
_SCHEME = 'pkg/api/legacyscheme/scheme.go:30'


async def read_object(
    ctx: Context, kind: Kind, options: WriteOptions, *, what: Kind | None = None, alike: str = ''
) -> Obj:
    """The request's body as an object of `what` (default `kind`). Raises BadRequest, UnsupportedMediaType, TooLarge.

    `alike` is another apiVersion with the same fields, which is accepted too.
    """
    media = body_media(ctx.raw.headers.get('Content-Type', ''))
    data = await read_body(ctx)
    note_size(ctx, data, media)
    decode = partial(_decoded, validation=options.field_validation, alike=alike)
    return await ctx.server.worker.run(ctx.load, decode, ctx, what or kind, data, media)


def _decoded(ctx: Context, target: Kind, data: bytes, media: str, *, validation: FieldValidation, alike: str) -> Obj:
    obj, strict_error = _parsed(ctx, target.resource, data, media)
    if not ctx.server.schemas.builtin(target.resource):
        _says_what_it_is(target, obj, data)
    if alike and obj.get('apiVersion') == alike:
        obj['apiVersion'] = target.resource.api_version
    if ctx.server.schemas.builtin(target.resource):
        _converts(target.resource, obj, ctx.server.gates)
    check_type(target, obj)
    obj = conform(ctx, target, obj, validation, strict_error=strict_error)
    audit.decoded(ctx, target, obj)
    return obj


def _parsed(ctx: Context, r: Resource, data: bytes, media: str) -> tuple[Obj, str]:
    """Parse a request body. Returns the object, and a strict YAML parser's error about repeated keys."""
    try:
        strict_error = ''
        if media == JSON:
            obj = parse_json(data)
        elif media == YAML:
            value, strict_error = yaml_value(data)
            obj = as_object(value)
        elif ctx.server.schemas.builtin(r):
            obj = protobuf.decode(data, r.api_version, r.kind, ctx.server.gates)
        else:
            raise UnsupportedMediaType(
                f'the body of the request was in an unknown format - accepted media types include: {JSON}, {YAML}'
            )
    except protobuf.MessageError as e:
        raise UndecodableObject(r.kind, r.version, str(e)) from e
    except DecodeError as e:
        raise _unrecognized(r, f"couldn't get version/kind; {e}", data) from e
    except (ProtobufError, NotYaml) as e:
        raise _unrecognized(r, str(e), data) from e
    version = obj.get('apiVersion') or ''
    if version.count('/') > 1:
        raise _unrecognized(r, f'unexpected GroupVersion string: {version}', data)
    return obj, strict_error


def _unrecognized(r: Resource, why: str, body: bytes) -> BadRequest:
    """The 400 for an unrecognised body. It shows the body's beginning, in hexadecimal unless that is a JSON object."""
    begin = body[:SUMMARY_BYTES]
    text = begin.decode(errors='replace') if body.startswith(b'{') else begin.hex() or '<empty>'
    more = ' ...' if len(body) > SUMMARY_BYTES else ''
    if body and r == SECRETS:  # a Status reaches the audit log and the history
        text = '<redacted>'
        more = ''
    return BadRequest(f'the object provided is unrecognized (must be of type {r.kind}): {why} ({text}{more})')


def _converts(r: Resource, obj: Obj, gates: Gates) -> None:
    """Raise BadRequest unless the body's type can be converted to the URL's.

    Go decodes the type that the body names, and then converts it.
    """
    api_version = obj.get('apiVersion') or r.api_version
    name = obj.get('kind') or r.kind
    if (api_version, name) == (r.api_version, r.kind):
        return
    group, _, version = api_version.rpartition('/')
    if f'{group}/{version}/{name}' not in builtin_definitions(gates).kinds:
        why = f'no kind "{name}" is registered for version "{api_version}" in scheme "{_SCHEME}"'
    elif name != r.kind:
        why = f'converting ({version}.{name}) to ({r.group.partition(".")[0] or "core"}.{r.kind}): unknown conversion'
    else:
        return
    raise UndecodableObject(r.kind, version, why, sent_kind=name)


def _says_what_it_is(kind: Kind, obj: Obj, data: bytes) -> None:
    """Raise BadRequest unless a custom resource names its kind and version. A built-in one's follow from the URL."""
    r = kind.resource
    if not obj.get('kind'):
        raise UndecodableObject(r.kind, r.version, f"Object 'Kind' is missing in '{data.decode(errors='replace')}'")
    if not obj.get('apiVersion'):
        raise BadRequest(f'the API version in the data () does not match the expected API version ({r.api_version})')


def check_type(kind: Kind, obj: Obj) -> None:
    """Fill in an object's apiVersion and kind from the URL. Raises BadRequest if it names other ones."""
    r = kind.resource
    version = obj.get('apiVersion')
    name = obj.get('kind')
    if version and version != r.api_version:
        raise BadRequest(
            f'the API version in the data ({version}) does not match the expected API version ({r.api_version})'
        )
    if name and name != r.kind:
        why = f'the kind in the data ({name}) does not match the expected kind ({r.kind})'
        raise UndecodableObject(r.kind, r.version, why, sent_kind=name)
    obj['apiVersion'] = r.api_version
    obj['kind'] = r.kind


def conform(ctx: Context, kind: Kind, obj: Obj, validation: FieldValidation, *, strict_error: str = '') -> Obj:
    """Check the types of an object, and its unknown and duplicate fields as `validation` says.

    The result has a `metadata` map.

    `strict_error` is what the parser has already found wrong.

    Raises BadRequest.
    """
    meta = obj.get('metadata')
    if type(meta) is dict and meta.get('managedFields') == [] and not kind.edition:
        # The same request for a reset, in a form that normalising keeps. Upstream drops a custom resource's `[]`.
        meta['managedFields'] = [{}]
    if kind.strategy.tells_empty and ctx.info.verb != 'create':
        nodes = ctx.server.schemas.node(kind.resource).fields
        ctx.empties[:] = [
            at for key in kind.strategy.tells_empty for at in empty_value_paths(nodes[key], obj.get(key), (key,))
        ]
    elif ctx.info.subresource != 'status':
        ctx.empties[:] = kind.strategy.refusable_empties(obj)
        if ctx.empties:  # some of the fields may be unknown in this release
            known = set(empty_value_paths(ctx.server.schemas.node(kind.resource), obj))
            ctx.empties[:] = filter(known.__contains__, ctx.empties)
    fine, warnings = ctx.server.schemas.conform(kind.resource, obj, validation, strict_error=strict_error)
    ctx.warnings.extend(warnings)
    if fine.get('metadata') is None:
        fine['metadata'] = {}
    if not isinstance(fine['metadata'], dict):
        r = kind.resource
        why = f'json: cannot unmarshal into Go struct field {r.kind}.metadata of type v1.ObjectMeta'
        raise UndecodableObject(r.kind, r.version, why)
    return fine
