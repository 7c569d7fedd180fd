"""The shortcuts of validation agree with the general rules."""

from __future__ import annotations

from itertools import product

from kapi.admission.plugins.service_account import TOKEN_PROJECTION
from kapi.kinds import formats, resources
from kapi.kinds.field import Root
from kapi.kinds.podspec import volumes, warnings


def test_resources_that_pass_the_shortcut_have_no_validation_error(monkeypatch):
    sides = [
        {},
        *({name: amount} for name in ('cpu', 'a.b/c', 'hugepages-2Mi') for amount in ('-1', '0', '1500m', '2')),
    ]

    def errors():
        for limits, requests in product(sides, sides):
            resources.check_resources(root := Root({'limits': limits, 'requests': requests}))
            yield root.errors

    quick = list(errors())
    monkeypatch.setattr(resources, '_is_ordinary', lambda *_: False)
    assert quick == list(errors())


def test_the_projection_of_a_pods_token_has_no_error_and_no_warning():
    root = Root({'name': 'v', 'projected': TOKEN_PROJECTION})
    volumes._projected(root['projected'])
    warnings._volume(root)
    assert root.errors == []


def test_the_pattern_for_ipv4_agrees_with_the_parser():
    for part in (*map(str, range(300)), '00', '01', '', '1.1', '1\n', '\u0661'):
        assert bool(formats.ip(f'1.2.3.{part}')) == (formats.parse_ip(f'1.2.3.{part}') is None)
