"""The changes of fields that the finder takes from a sample and its schema."""

import copy
from dataclasses import replace

import pytest

from kcore.meta.objects import Obj
from kcore.meta.patch.merge import merge_patch
from kubeling.finder.inputs.changes import as_stored, changes_of
from kubeling.finder.inputs.values import others
from kubeling.finder.inputs.variations import plan_variations
from kubeling.finder.judging.records import Key
from kubeling.finder.model import Installation, Setup
from tests.support.finder import CRD, SITE
from tests.support.hush import MARK, hushed

SETUP = Setup(command=(), installation=Installation((), 'default', None), namespace='default', pods={})


def section(**properties: Obj) -> Obj:
    return {'type': 'object', 'properties': properties}


def test_the_fields_of_the_sample_and_the_absent_options_of_the_schema_are_changed() -> None:
    policy = section(kind={'enum': ['Near', 'Far'], 'default': 'Near'}, size={'type': 'integer', 'minimum': 5})
    schema = section(spec=section(policy=policy | {'required': ['size']}))
    sample = SITE | {'spec': {'hosts': ['a', 'c']}}
    original = copy.deepcopy(sample)
    changes = changes_of(sample, schema)
    assert changes[0].result['spec'] == {'hosts': ['a', 'c'], 'policy': {'size': 5, 'kind': 'Far'}}
    assert {change.words for change in changes} == {
        'set spec.policy.kind to "Far"',
        'set spec.policy.size to 6',
        'add an item to spec.hosts',
        'remove the last item of spec.hosts',
        'set spec.hosts.0 to "ab"',
        'set spec.hosts.1 to "cb"',
        'add the key kubeling to metadata.labels',
        'add the key kubeling to metadata.annotations',
    }
    assert sample == original


@pytest.mark.parametrize(
    ('name', 'value', 'other'),
    [('memory', '512Mi', '513Mi'), ('image', 'a.example/db:1.2', 'a.example/kubeling-db:1.2'), ('sync', 'yes', 'no')],
)
def test_a_changed_text_keeps_its_form(name: str, value: str, other: str) -> None:
    assert others(name, value, {}) == [other]


def test_the_changes_of_a_secret_do_not_show_its_values() -> None:
    secret = as_stored({'kind': 'Secret', 'metadata': {}, 'stringData': {'password': hushed('sesame')}})
    words = ', '.join(change.words for change in changes_of(secret, {}))
    assert 'remove data.password' in words
    assert MARK not in words
    assert 'sesam' not in words
    assert secret['data']['password'][:3] not in words


def test_undoing_a_change_keeps_the_operators_labels_and_a_change_beyond_the_limit_is_listed() -> None:
    planned = plan_variations(SETUP, [SITE], [SITE], [], changes_max=2, has_pods=False, children={})
    stored = SITE | {'metadata': {'name': 'web', 'labels': {'own': 'a'}}}
    there, back = (step.actions[0].body for step in planned.variations[2].course.steps)
    assert there == {'metadata': {'labels': {'kubeling': 'kubeling'}}}
    assert merge_patch(merge_patch(stored, there), back) == stored
    assert {trial.field: trial.detail for trial in planned.omitted if trial.field} == {
        'site.spec.*': 'no schema names its other options',
        'site.metadata.annotations': 'beyond --changes 2',
    }


LIST = {'type': 'array'}


def test_a_removal_is_a_guess_only_where_kubernetes_or_the_rest_of_the_sample_may_need_the_section() -> None:
    probe = section(tcpSocket=section())
    schema = section(spec=section(hosts=LIST, volumes=LIST, probe=probe, serviceSpec=section(ports=LIST)))
    spec = {
        'hosts': ['a'],
        'volumes': [{'name': 'data'}],
        'dataVolume': 'data',
        'probe': {'tcpSocket': {'port': 80}},
        'serviceSpec': {'ports': [80]},
    }
    removals = [change for change in changes_of(SITE | {'spec': spec}, schema) if change.is_removal]
    assert {change.field: change.is_guess for change in removals} == {
        'spec.hosts': False,
        'spec.probe': False,
        'spec.probe.tcpSocket': True,
        'spec.volumes': True,
        'spec.serviceSpec': True,
        'spec.serviceSpec.ports': True,
    }


@pytest.mark.parametrize('lacks_webhooks', [False, True])
def test_removals_come_first_and_are_guesses_if_webhooks_were_left_out(lacks_webhooks: bool) -> None:
    schema = {'openAPIV3Schema': section(spec=section(debug={'type': 'boolean'}, hosts=LIST))}
    crd = CRD | {'spec': CRD['spec'] | {'versions': [{'name': 'v1', 'schema': schema}]}}
    sample = SITE | {'spec': {'debug': True, 'hosts': ['a']}}
    objects = ({'kind': 'ValidatingWebhookConfiguration', 'webhooks': []},) if lacks_webhooks else ()
    setup = replace(SETUP, installation=Installation(objects, 'default', None))
    planned = plan_variations(setup, [sample], [sample], [crd], changes_max=9, has_pods=False, children={})
    removal = next(variation for variation in planned.variations if variation.is_removal)
    assert removal.is_guess == lacks_webhooks
    assert [variation.title for variation in planned.variations[:3]] == [
        'remove spec.hosts in site/web',
        'create site/web with the longest name that is accepted',
        'set spec.debug to false in site/web',
    ]


@pytest.mark.parametrize(
    ('children', 'titles'),
    [
        (
            ['secrets/web-tls'],
            ["create and delete site/web beside a stranger's secrets/web-tls", 'delete secrets/web-tls of site/web'],
        ),
        (['secrets/common', 'configmaps/web-6d4b8f7c9', 'services/web'], []),
    ],
)
def test_a_stranger_gets_only_a_name_that_follows_from_the_sample_and_only_a_lone_secret_is_deleted(
    children: list[str], titles: list[str]
) -> None:
    keys = [Key(resource, 'default', name) for resource, name in (child.split('/') for child in children)]
    planned = plan_variations(SETUP, [SITE], [SITE], [], changes_max=0, has_pods=False, children={'Site': keys})
    assert [variation.title for variation in planned.variations if variation.kind in {'stranger', 'secret'}] == titles
