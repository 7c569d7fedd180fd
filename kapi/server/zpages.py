"""`/statusz` and `/flagz`: the server's start time, versions and settings, as text or as an object.

Source: apiserver pkg/server/{statusz,flagz}.
"""

from kapi.errors import NotAcceptable
from kapi.server.context import Context, Reply
from kapi.server.negotiation import JSON, YAML, Form, clauses
from kapi.server.respond import dump
from kcore.features.zpages import Page, flagz, statusz

COMPONENT = 'kube-apiserver'
GROUP = 'config.k8s.io'
TEXT = 'text/plain'


def zpage(ctx: Context, path: str) -> Reply:
    """Serve `/statusz` or `/flagz`. Raises NotAcceptable."""
    name = path.removeprefix('/')
    content = _content(ctx, name)
    for clause in clauses(ctx.raw.headers.get('Accept', '').strip() or TEXT):
        kind = clause.param('as')
        version = clause.param('v')
        if clause.media in {TEXT, 'text/*', '*/*'} and not kind:
            return Reply(content.text(COMPONENT).encode(), content_type=f'{TEXT}; charset=utf-8')
        is_known = (clause.param('g'), kind) == (GROUP, name.title()) and version in {'v1alpha1', 'v1beta1'}
        if is_known and clause.media in {JSON, YAML}:
            if version == 'v1alpha1':
                ctx.warnings.append(f'This version of the {name} endpoint is deprecated. Please use a newer version.')
            obj = {'kind': kind, 'apiVersion': f'{GROUP}/{version}', 'metadata': {'name': COMPONENT}, **content.fields}
            return Reply(dump(obj, Form(clause.media), ctx.server.gates), content_type=clause.media)
    raise NotAcceptable(f'only the following media types are accepted: {JSON}, {YAML}, {TEXT}')


def _content(ctx: Context, name: str) -> Page:
    server = ctx.server
    if name == 'flagz':  # no setting holds a secret; they name the files that do
        return flagz(server.config.model_dump(mode='json'))
    others = ('/healthz', '/livez', '/metrics', '/readyz', '/version')
    return statusz(server.gates, server.started, server.env.clock.wall(), others)
