"""How the API server finds the address behind a Service."""

import random
from types import SimpleNamespace

from kapi.backends import Endpoint, Resolver


def test_an_external_name_is_reached_at_the_asked_port_although_its_service_has_none():
    service = SimpleNamespace(obj={'spec': {'type': 'ExternalName', 'externalName': 'hooks.example.com'}})
    resolver = Resolver(SimpleNamespace(peek=lambda _key: service), random.Random(1))
    assert resolver.address('default', 'hooks', 8443) == Endpoint('hooks.example.com', 8443)
