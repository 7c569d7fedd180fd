"""Which resources the server has, and what a user may call them.

`po`, `pod`, `pods`, `pods.v1`, `deployments.apps`, `deployments.v1.apps`, `Deployment` all name a resource; `all` is a
category. Two requests in the aggregated form; a server without it is asked group by group.
"""

import contextlib
from collections.abc import Iterable

from kclient.blocking.errors import CommandError
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kcore.meta.discovery import AGGREGATED, ServedResource, parse_resources, parse_versions


class Catalog:
    """All resources, preferred versions first."""

    def __init__(self, known: Iterable[ServedResource]) -> None:
        self.known = list(known)

    def preferred(self) -> list[ServedResource]:
        """Each resource once, in its preferred version."""
        first: dict[str, ServedResource] = {}
        for known in self.known:
            first.setdefault(known.resource.qualified, known)
        return list(first.values())

    def category(self, name: str) -> list[ServedResource]:
        """Resources of a category such as `all`; empty when it is none."""
        return [k for k in self.preferred() if name in k.categories]

    def find(self, name: str) -> ServedResource:
        """The resource that a user's name for it means. Raises CommandError with kubectl's text."""
        wanted, _, rest = name.lower().partition('.')
        called = [k for k in self.known if wanted in (k.resource.plural, k.singular, k.resource.kind.lower(), *k.short)]
        exact = [k for k in called if rest in ('', k.resource.group, f'{k.resource.version}.{k.resource.group}')]
        loose = [k for k in called if rest == k.resource.api_version or k.resource.group.startswith(rest)]
        if not exact and not loose:
            group = f' in group "{rest}"' if rest else ''
            raise CommandError(f'the server doesn\'t have a resource type "{wanted}"{group}')
        return (exact or loose)[0]

    def find_kind(self, api_version: str, kind: str) -> ServedResource | None:
        """The resource for a manifest's apiVersion and kind, if the server has it."""
        return next((k for k in self.known if k.resource.kind == kind and k.resource.api_version == api_version), None)


def discover(http: Http) -> Catalog:
    found: list[ServedResource] = []
    for root in ('/api', '/apis'):
        for version in parse_versions(http.get(root, accept=AGGREGATED)):
            with contextlib.suppress(ApiError):  # an aggregated API that is down must not hide the others
                found += parse_resources(version, http.get(version.path)) if version.known is None else version.known
    return Catalog(found)
