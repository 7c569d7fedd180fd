"""External authentication: a service decides about each request, as with nginx's `auth_request`.

Source: kubernetes/ingress-nginx, annotations.md, "External Authentication", and nginx.tmpl.
"""

import copy
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from urllib.parse import parse_qs, urlsplit

from kingress.routing import paths, variables
from kingress.routing.filters import replace_trusted
from kingress.routing.messages import UNKNOWN_LENGTH, Malformed, Request, Response, answer, lines_of
from kingress.routing.table import RoutingRule

SubrequestSender = Callable[[Request, RoutingRule], Awaitable[Response]]
"""A function that sends a request of the proxy's own by a rule, and returns the head of the response."""
Locate = Callable[[Request], RoutingRule | None]
"""A function that finds the rule for a request to the authentication service. It raises Malformed."""
HEADERS = {
    'x-original-url': '$scheme://$http_host$request_uri',
    'x-original-uri': '$request_uri',
    'x-original-method': '$request_method',
    'x-auth-request-redirect': '$request_uri',
    'x-sent-from': 'nginx-ingress-controller',
    'x-forwarded-uri': '',
    'x-forwarded-method': '',
}
"""The headers that describe the request to the service. Empty ones are removed: services trust them, too."""
WITH_COOKIES = frozenset({200, 201, 204, 206, 301, 302, 303, 304, 307, 308})
"""The statuses of the responses that get the service's cookies by default."""


def signin_location(url: str, parameter: str) -> variables.Text:
    """The URL of the sign-in page, with the request's URL in `parameter` unless it has that. Raises ValueError."""
    if parameter not in parse_qs(urlsplit(url).query):
        url += f'{"&" if "?" in url else "?"}{parameter}=$scheme://$http_host$escaped_request_uri'
    return variables.template(paths.url(url))


@dataclass(frozen=True, slots=True, kw_only=True)
class ForwardAuth:
    """A filter that admits a request only if the service answers with a status of 2xx."""

    ask: SubrequestSender
    locate: Locate
    tls: bool
    authority: variables.Text
    target: variables.Text
    method: bytes
    headers: Sequence[tuple[bytes, variables.Text]]
    response_headers: Sequence[bytes]
    """The headers that go from the service's response to the backend."""
    signin: variables.Text | None
    always_sets_cookies: bool

    def __call__(self, request: Request) -> Response | Awaitable[Response | None]:
        if request.is_subrequest:
            return answer(500, 'its own path has an auth-url, too')
        question = self._question(request)
        try:
            rule = self.locate(question)
        except Malformed as e:
            return answer(e.status, str(e))
        if rule is None:
            return answer(500, 'no Ingress serves the host and path of auth-url')
        return self._decide(request, question, rule)

    def _question(self, request: Request) -> Request:
        """The request to the service. It has the client's headers, and no body."""
        question = copy.copy(request)
        question.is_subrequest = question.ended = True
        question.body = question.trailers = question.upgrade = question.affinity = b''
        question.length = UNKNOWN_LENGTH
        question.after = ()
        question.tls = self.tls
        question.method = self.method
        question.authority = self.authority(request)
        question.target = self.target(request)
        replace_trusted(question, [(name, value(request)) for name, value in self.headers])
        return question

    async def _decide(self, request: Request, question: Request, rule: RoutingRule) -> Response | None:
        reply = await self.ask(question, rule)
        request.after += (partial(self._add_cookies, reply.values(b'set-cookie')),)
        if 200 <= reply.status < 300:
            replace_trusted(request, [(name, reply.header(name.lower()) or b'') for name in self.response_headers])
            return None
        if reply.status == 401 and self.signin:
            return answer(302, headers=[(b'location', self.signin(request))])
        if reply.status in {401, 403}:
            challenges = [(b'www-authenticate', value) for value in reply.values(b'www-authenticate')]
            return answer(reply.status, 'the authentication service has refused the request', challenges)
        why = reply.explanation or f'the service has answered {reply.status}'
        return answer(500, f'auth-url has failed: {why}')

    def _add_cookies(self, cookies: Sequence[bytes], response: Response) -> None:
        if self.always_sets_cookies or response.status in WITH_COOKIES:
            response.headers += lines_of((b'set-cookie', value) for value in cookies)
