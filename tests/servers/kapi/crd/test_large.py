"""A large definition is validated off the event loop, with the same outcome."""

import threading

import orjson

from bench.definitions import definition
from kapi.kinds.apiextensions import versions as kind
from kcore.meta.gvk import CRDS


async def test_a_large_definition_is_checked_in_a_thread_on_create_and_update(api, monkeypatch):
    on_loop = []
    check = kind.check_schema

    def noting(props, at, **options):
        on_loop.append(threading.current_thread() is threading.main_thread())
        return check(props, at, **options)

    monkeypatch.setattr(kind, 'check_schema', noting)
    assert (await api.post(CRDS.path(), definition(1, 0))).status == 201
    good = definition(2, 3)
    bad = good.replace(b'"integer"', b'"whole"', 1)
    refused = await api.post(CRDS.path(), bad)
    assert 'properties[spec].properties[n2].type: Unsupported value: "whole"' in refused.json['message']
    assert (await api.post(CRDS.path(), good)).status == 201
    assert (await api.patch(CRDS.path(name='things2.bench.example'), orjson.loads(bad))).json == refused.json
    assert on_loop == [True, False, False, False, False]
