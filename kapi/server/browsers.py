"""Keeps other web pages from using a client certificate that is installed in the user's browser.

A browser presents its certificate on every connection, whichever page caused the request. CORS does not stop a form,
a body without a media type, or a WebSocket. Chromium sends `Origin` but no `Sec-Fetch-Site` for a WebSocket.
Source: the Fetch standard ("CORS-safelisted request-header", "Origin header"), W3C Fetch Metadata.
"""

from multidict import CIMultiDict

from kapi.errors import Forbidden
from kcore.network.served_request import HttpRequest

SANDBOX = 'sandbox allow-scripts allow-forms allow-downloads'


def _is_browser(request: HttpRequest) -> bool:
    """Whether a browser is the direct client. A proxy such as `kubectl proxy` has its own origin and its own checks.

    A page of another origin cannot change these two headers without a preflight, which this server never grants.
    """
    return request.headers.get('User-Agent', '').startswith('Mozilla/') and 'X-Forwarded-For' not in request.headers


def check_origin(request: HttpRequest) -> None:
    """Raises Forbidden for a request that a page of another origin caused."""
    if not _is_browser(request):
        return
    own = f'https://{request.host}'
    site = request.headers.get('Sec-Fetch-Site')
    foreign = site not in {'same-origin', 'none'} if site else request.headers.get('Origin', own) != own
    if foreign and request.get_extra_info('peercert'):
        raise Forbidden('forbidden: a page of another origin cannot use the client certificate', details={})


def confine(request: HttpRequest, headers: CIMultiDict[str]) -> CIMultiDict[str]:
    """Give a response of a pod or another server an origin of its own, so that it cannot act as the dashboard."""
    if _is_browser(request):
        headers.add('Content-Security-Policy', SANDBOX)
    return headers
