"""`kctl describe`: everything worth knowing about an object, with its events."""

from __future__ import annotations

from typing import Any

import click

from kcore.meta.objects import Obj
from kctl.verbs.lib import manifests
from kctl.verbs.lib.describers import DESCRIBERS, GENERIC
from kctl.verbs.lib.describers.page import Page
from kctl.verbs.lib.errors import Refused
from kctl.verbs.lib.session import Session, Verb, say, warn, with_session
from kctl.verbs.lib.targets import Target, expand, in_files, parse


@click.command('describe', cls=Verb)
@with_session
@click.argument('args', nargs=-1)
@manifests.FILES
@manifests.RECURSIVE
@click.option('-l', '--selector', default='')
@click.option('-A', '--all-namespaces', is_flag=True)
def command(session: Session, **options: Any) -> int:
    """Show details: `describe pod x`, `describe nodes`, `describe -l app=x pods`."""
    targets = in_files(session, options) if options['files'] else parse(session, options['args'])
    found: list[tuple[Target, Obj]] = []
    code = 0
    for target in targets:
        try:
            found += expand(session, [target], labels=options['selector'], all_namespaces=options['all_namespaces'])
        except Refused as e:
            warn(e.text())
            code = 1
    if not found and not code:
        warn(f'No resources found in {session.namespace} namespace.')
    for i, (target, obj) in enumerate(found):
        page = Page()
        DESCRIBERS.get(target.known.resource.qualified, GENERIC)(session, obj, page)
        say(('\n\n' if i else '') + page.text())
    return code
