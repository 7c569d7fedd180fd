"""The annotations of other controllers than ingress-nginx, on an Ingress and on its Services.

A protection closes the Ingress in every class. One that steers or limits is applied if it has an equivalent, and else
closes it too. But it is ignored on an Ingress that is written for ingress-nginx, as it is there: charts often carry the
annotations of several controllers.
Sources: the lists of annotations in the manuals of Traefik, HAProxy, Kong, NGINX Inc., GKE and AWS's load balancers.
"""

import re

from kcore.contracts.ingress import class_of
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, annotations_of, namespace_of, spec_of
from kingress.plan import guards, values
from kingress.plan.nginx import BUILT_IN_CLASS, has_nginx_annotation, has_nginx_class
from kingress.plan.reader import AnnotationReader
from kingress.plan.specs import PREFIX, paths_of
from kingress.routing import filters
from kingress.routing.messages import Filter

_SAME = ('app-root', 'force-ssl-redirect', 'proxy-body-size', 'ssl-redirect')
_TIMEOUTS = ('proxy-connect-timeout', 'proxy-read-timeout', 'proxy-send-timeout')
_EQUIVALENTS = {
    **{name: name for name in (*_SAME, *_TIMEOUTS, 'proxy-buffer-size')},
    'client-max-body-size': 'proxy-body-size',
    'redirect-to-https': 'force-ssl-redirect',
}
_ALLOW_HTTP = 'kubernetes.io/ingress.allow-http'
_WITH_TLS = {
    **dict.fromkeys(('web', 'http', 'grpc', 'ws'), False),
    **dict.fromkeys(('websecure', 'https', 'grpcs', 'wss'), True),
}
"""The usual names of entry points and protocols, and whether each has TLS."""


class ForeignAnnotations:
    """Judges these annotations. Those with an equivalent are added to the reader's."""

    def __init__(self, reader: AnnotationReader) -> None:
        self._reader = reader
        self._with_tls = {False, True}
        self.ignored: list[str] = []
        self.may_have_patterns = False
        """Whether the Ingress is closed for another controller, which may take its paths as patterns."""
        for key, value in annotations_of(reader.ingress).items():
            if key == _ALLOW_HTTP or (guards.is_of_a_controller(key) and not key.startswith(PREFIX)):
                try:
                    self._judge(key, value.strip())
                except ValueError as e:
                    self._close(key, e)
        if _stands_in(reader.ingress):
            self._judge_services()

    def scheme_filter(self) -> Filter | None:
        """The filter of an Ingress that is served only with TLS, or only without."""
        allowed = self._with_tls
        refusal = filters.refuse(404, 'an annotation of the Ingress excludes this scheme')
        return filters.only(lambda request: request.tls not in allowed, refusal) if len(allowed) < 2 else None

    def _close(self, key: str, why: object) -> None:
        self.may_have_patterns = True
        self._reader.close(key, why)

    def _judge(self, key: str, value: str) -> None:
        name = key.rpartition('/')[2]
        if guards.protects(key, value):
            raise ValueError(guards.NOT_APPLIED)
        if not _counts(self._reader.ingress, key):
            self.ignored.append(key)
        elif key == 'alb.ingress.kubernetes.io/ssl-redirect':  # its value is a port
            self._reader.adopt(key, 'force-ssl-redirect', 'true')
        elif name in _EQUIVALENTS:
            self._reader.adopt(key, _EQUIVALENTS[name], value.removesuffix('s') if name in _TIMEOUTS else value)
        elif key == _ALLOW_HTTP:
            self._with_tls -= set() if values.flag(value) else {False}
        elif name == 'router.tls':
            self._with_tls -= {False} if values.flag(value) else set()
        elif name in {'router.entrypoints', 'frontend-entry-points', 'protocols', 'listen-ports'}:
            self._with_tls &= _schemes(value)
        elif guards.steers(key, value):
            raise ValueError(guards.NOT_APPLIED)
        else:
            self.ignored.append(key)

    def _judge_services(self) -> None:
        ingress = self._reader.ingress
        refs = [spec_of(ingress).get('defaultBackend') or {}, *(entry['backend'] for _, entry in paths_of(ingress))]
        for name in sorted({ref['service']['name'] for ref in refs if 'service' in ref}):
            service = self._reader.plan.get(SERVICES, f'{namespace_of(ingress)}/{name}') or {}
            for key, value in annotations_of(service).items():
                if not key.startswith(PREFIX) and (guards.protects(key, value) or guards.steers(key, value)):
                    self._close(f'{key} of Service {name}', guards.NOT_APPLIED)


def _stands_in(ingress: Obj) -> bool:
    """Whether the class is one that the proxy serves in the place of another controller than ingress-nginx."""
    return class_of(ingress) not in {'', BUILT_IN_CLASS} and not has_nginx_class(ingress)


def _counts(ingress: Obj, key: str) -> bool:
    """Whether the Ingress may be written for the controller of this annotation."""
    if has_nginx_class(ingress) and not key.startswith(('nginx.org/', 'nginx.com/')):
        return False
    return _stands_in(ingress) or not has_nginx_annotation(ingress)


def _schemes(text: str) -> set[bool]:
    """Whether a list of entry points or protocols allows requests with TLS, and without. Raises ValueError."""
    names = re.findall(r'[a-z][\w-]*', text.lower())
    if unknown := [name for name in names if name not in _WITH_TLS]:
        raise ValueError(f'the built-in ingress has only HTTP and HTTPS, and no {unknown[0][:50]}')
    return {_WITH_TLS[name] for name in names} or {False, True}
