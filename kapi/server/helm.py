"""Hides untouched built-in objects from Helm, so that a chart can bring its own.

Helm reads each object of a chart before it installs, and refuses the chart if one exists without the name of the
release. No object can carry that name in advance. The template function `lookup` must still find the objects. It
differs only in that it asks for the discovery document of the object's version just before, on the same connection.
Source: helm pkg/action/validate.go and pkg/engine/lookup_func.go, the same in Helm 3 and 4.
"""

from kapi.requestinfo import RequestInfo

AGENT = 'Helm/'
CONNECTIONS_MAX = 1024


class HelmClients:
    def __init__(self) -> None:
        self._discovered: dict[object, str] = {}
        """The path of each connection's latest request, if that was a non-resource request such as discovery."""

    def hides(self, peer: object, info: RequestInfo) -> bool:
        """Note a request of Helm, and return whether its answer leaves the built-in objects out."""
        before = self._discovered.pop(peer, '')
        if info.is_resource:
            return before != (f'/apis/{info.group}/{info.version}' if info.group else f'/api/{info.version}')
        if len(self._discovered) >= CONNECTIONS_MAX:
            del self._discovered[next(iter(self._discovered))]
        self._discovered[peer] = info.path
        return False
