"""Brings the sockets of one agent in line with the plans of all Services."""

import contextlib
import errno
import os
import socket
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from kcore.shares import Shares
from knode.network.proxy.choice import Choice
from knode.network.proxy.model import LOCALHOST, NOTHING, Frontend, Plan, Target
from knode.network.proxy.onnode import NodePort
from knode.network.proxy.route import Route
from knode.network.proxy.sockets import reserve
from knode.network.proxy.tcp import TcpPort
from knode.network.proxy.traced import TracedPort
from knode.network.proxy.udp import UdpPort
from knode.network.proxy.work import Work
from knode.node.linux.loopback import BALANCERS, NODES, owner_of

KINDS: dict[str, type[TcpPort] | type[UdpPort]] = {'TCP': TcpPort, 'UDP': UdpPort}


class ListenFailure(NamedTuple):
    """Why a frontend has no socket."""

    text: str
    errno: int | None = None

    @staticmethod
    def of(error: OSError) -> ListenFailure:
        return ListenFailure(explain_listen_error(error), error.errno)


ALLOCATED = ListenFailure('the cluster has given this port to another Service')
Refused = Callable[[str, Frontend, ListenFailure], None]
"""Called with a Service, one of its frontends, and why listening there failed."""


class Claim(NamedTuple):
    """A Service's or a pod's request for a frontend."""

    namespace: str
    target: Target | None


class Ports:
    """The agent's listening frontends. Of several Services that claim one, the first has it, and then the next.

    A Service to which the cluster has allocated the frontend comes first. Namespaces share the sockets fairly.
    """

    def __init__(self, work: Work, refused: Refused, published: Collection[Frontend] = ()) -> None:
        """published: the ports of the machine that `--publish` names."""
        self._work = work
        self._refused = refused
        self._plans: dict[str, Plan] = {}
        self._claims: dict[tuple[Frontend, bool], dict[str, Claim]] = {}
        """The claims, by frontend and whether it is allocated, then by Service."""
        self._open: dict[Frontend, TcpPort | UdpPort | NodePort | TracedPort] = {}
        self._shares = Shares[Frontend]()
        self._ended = False
        self._choices: dict[str, Choice] = {}
        self.on_change: Callable[[Frontend, Route | None], None] = lambda frontend, route: None
        """Called with each frontend whose route has changed, and the new route or None."""
        self.closed: dict[Frontend, ListenFailure] = {}
        """Frontends at which listening failed, with the reason."""
        self._published = published
        self._reserved: dict[Frontend, socket.socket] = {}
        for frontend in published:
            self._reserve(frontend)

    def __len__(self) -> int:
        return len(self._open)

    def set(self, service: str, plan: Plan) -> None:
        for _ in self.steps(service, plan):
            pass

    def steps(self, service: str, plan: Plan) -> Iterator[None]:
        """Do the work of `set` as a generator that yields after each frontend."""
        before = self._plans.pop(service, NOTHING)
        if plan.targets or plan.allocated:
            self._plans[service] = plan
        old = _claims_of(before)
        new = _claims_of(plan)
        for place in sorted(old.keys() - new.keys()):
            del self._claims[place][service]
            if not self._claims[place]:
                del self._claims[place]
            self.settle(place[0])
            yield
        for place, claim in new.items():
            if old.get(place) != claim:
                self._claims.setdefault(place, {})[service] = claim
                self.settle(place[0])
            yield
        gone = {t.port_name for t in before.targets.values()} - {t.port_name for t in plan.targets.values()}
        for name in gone:
            self._choices.pop(name, None)

    def _first(self, frontend: Frontend, *, allocated: bool) -> Claim | None:
        claims = self._claims.get((frontend, allocated))
        return next(iter(claims.values())) if claims else None

    def _owner(self, frontend: Frontend) -> Claim | None:
        return self._first(frontend, allocated=True) or self._first(frontend, allocated=False)

    def route(self, frontend: Frontend) -> Route | None:
        """The route of a frontend, even if listening there failed; None if it has none."""
        claim = self._owner(frontend)
        return self._route_to(claim.target if claim else None)

    def route_of_pods(self, frontend: Frontend) -> Route | None:
        """The route of a frontend for this node's pods. As in kube-proxy, an external traffic policy spares them."""
        claim = self._owner(frontend)
        target = claim.target if claim else None
        return self._route_to(replace(target, backends=target.for_pods) if target and target.for_pods else target)

    def _route_to(self, target: Target | None) -> Route | None:
        if target is None or not target.backends:
            return None
        return Route(target, self._choices.setdefault(target.port_name, Choice()))

    def to_retry(self) -> list[Frontend]:
        """The frontends that `settle` must look at from time to time, because the machine has refused their ports."""
        moved = (frontend for frontend, port in self._open.items() if isinstance(port, TracedPort) and port.is_moved)
        return [*dict.fromkeys((*self.closed, *moved))]

    def announce(self) -> None:
        """Call `on_change` for every frontend."""
        for frontend, _ in [*self._claims]:
            self.on_change(frontend, self.route(frontend))

    def close(self) -> None:
        """Close all listening sockets. Established connections stay."""
        self._ended = True
        for frontend in [*self._open]:
            self._unlisten(frontend)
        while self._reserved:
            self._reserved.popitem()[1].close()

    def _reserve(self, frontend: Frontend) -> None:
        """Keep other programs from a port that users are shown, also while it has no backend."""
        if self._ended or not self._is_shown(frontend):
            if frontend in self._reserved:
                self._reserved.pop(frontend).close()
        elif frontend not in self._reserved and len(self._reserved) < self._work.ports_max // 2:
            with contextlib.suppress(OSError):  # the failure to listen is reported, once there is a backend
                self._reserved[frontend] = reserve((frontend.ip, frontend.port))

    def _is_shown(self, frontend: Frontend) -> bool:
        """Whether it is a TCP port of the machine that is published, a URL's, a node port, or a load balancer's.

        With loopback addresses, a pod may need a load balancer's port on all addresses.
        """
        if frontend.protocol != 'TCP' or frontend.on_node:
            return False
        if frontend in self._published:
            return True
        owner = owner_of(frontend.ip)
        is_nodes = NODES <= owner < BALANCERS or frontend.ip in {self._work.address, LOCALHOST}
        return (frontend, True) in self._claims and (
            is_nodes or (owner == BALANCERS and self._work.has_private_addresses)
        )

    def settle(self, frontend: Frontend) -> None:
        """Open, update or close a frontend's socket to match its claims. This also retries one that is in `closed`."""
        claim = self._owner(frontend)
        route = self.route(frontend)
        self.on_change(frontend, route)
        self._reserve(frontend)
        other = self._first(frontend, allocated=False)
        if other and other is not claim and other.target:
            self._refused(other.target.service, frontend, ALLOCATED)
        in_router = not frontend.on_node and self._work.is_private(frontend.ip)
        if claim is None or route is None or (route.target.pods_only and not self._work.traced) or in_router:
            self.closed.pop(frontend, None)
            self._unlisten(frontend)
            return
        if not route.target.affinity_s:
            route.choice.forget()
        port = self._open.get(frontend)
        if isinstance(port, TracedPort) and not port.is_current():
            self._unlisten(frontend)
            port = None
        if port:
            self._shares.add(frontend, claim.namespace)
            port.follow(route)
        else:
            self._report(frontend, None if self._ended else self._listen(frontend, route, claim.namespace))

    def _report(self, frontend: Frontend, why: ListenFailure | None) -> None:
        if not why:
            self.closed.pop(frontend, None)
            return
        route = self.route(frontend)
        if route and self.closed.get(frontend) != why:
            self.closed[frontend] = why
            self._refused(route.target.service, frontend, why)

    def _listen(self, frontend: Frontend, route: Route, namespace: str) -> ListenFailure | None:
        """Listen at a frontend. Returns the reason for a failure, or None."""
        kind = KINDS.get(frontend.protocol)
        most = self._work.ports_max
        if kind is None:
            return ListenFailure(f'{frontend.protocol} is not served')
        full = ListenFailure(f'this node listens at {most} addresses already, and the namespace has its share of them')
        evicted = None
        if len(self._open) >= most:
            evicted = self._shares.giving_way(namespace)
            if evicted is None:
                return full
        refusal = 0
        node = self._work.node
        try:
            if self._work.traced is not None:
                self._open[frontend] = port = TracedPort(self._work.traced, frontend, route, self._work)
                refusal = port.refusal
            elif frontend.on_node and node:
                self._open[frontend] = NodePort(node, frontend, route, self._work, partial(self._failed, frontend))
            else:
                self._open[frontend] = kind((frontend.ip, frontend.port), route, self._work)
        except OSError as e:
            return ListenFailure.of(e)
        self._shares.add(frontend, namespace)
        if evicted is not None:
            self._unlisten(evicted)
            self._report(evicted, full)
        return ListenFailure.of(OSError(refusal, os.strerror(refusal))) if refusal else None

    def _failed(self, frontend: Frontend, error: OSError) -> None:
        self._unlisten(frontend)
        self._report(frontend, ListenFailure.of(error))

    def _unlisten(self, frontend: Frontend) -> None:
        self._shares.discard(frontend)
        port = self._open.pop(frontend, None)
        if port:
            port.close()


def _claims_of(plan: Plan) -> dict[tuple[Frontend, bool], Claim]:
    claims = {}
    for frontend in (*plan.targets, *plan.allocated.difference(plan.targets)):
        allocated = frontend in plan.allocated
        claims[frontend, allocated] = Claim(plan.namespace, plan.targets.get(frontend))
    return claims


def explain_listen_error(e: OSError) -> str:
    """Explain a failure to listen, in terms that the user can act on."""
    match e.errno:
        case errno.EACCES | errno.EPERM:
            return 'ports below net.ipv4.ip_unprivileged_port_start take privilege that the node agent does not have'
        case errno.EADDRINUSE:
            return 'another process has taken the port, perhaps on all addresses (0.0.0.0)'
        case errno.EADDRNOTAVAIL:
            return 'it is no address of this machine'
    return str(e.strerror or e)
