"""The shortcuts of validation agree with the general rules."""

import random
from itertools import product

from kapi.admission.plugins.service_account import TOKEN_PROJECTION
from kapi.kinds import formats, resources
from kapi.kinds.core.pod import KIND
from kapi.kinds.field import Root
from kapi.kinds.podspec import annotated, replicas, volumes, warnings
from kapi.registry.normal import normalise
from kapi.schemas import schema_for
from kapi.storage.codec import clone
from kcore.features.gates import DEFAULT, gates_of
from kcore.ip import parse_ip
from tests.support.kapi.objects import value_of


def test_resources_that_pass_the_shortcut_have_no_validation_error(monkeypatch):
    sides = [
        {},
        *({name: amount} for name in ('cpu', 'a.b/c', 'hugepages-2Mi') for amount in ('-1', '0', '1500m', '2')),
    ]

    def errors():
        for limits, requests in product(sides, sides):
            root = Root({'limits': limits, 'requests': requests})
            resources.check_resources(root)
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
        assert bool(formats.ip(f'1.2.3.{part}')) == (parse_ip(f'1.2.3.{part}') is None)


def test_no_annotation_with_a_rule_or_a_warning_is_skipped():
    for key in (*warnings._ANNOTATIONS, annotated._TOLERATIONS, annotated._DELETION_COST, annotated.MIRROR_ANNOTATION):
        assert annotated.has_interpreted_annotation({'metadata': {'annotations': {'a': '', key: ''}}})


def test_normalising_only_the_changes_of_an_update_gives_the_normal_form():
    root = schema_for(KIND.resource, DEFAULT).root
    rng = random.Random(1)
    for _ in range(40):
        old, other = (
            {key: value_of(root.fields[key], rng) or {} for key in ('metadata', 'spec', 'status')} for _ in 'ab'
        )
        normalise(KIND, old)
        new = clone(old)
        for key, part in new.items():
            part |= {name: rng.choice((value, value, None)) for name, value in other[key].items()}
        whole = clone(new)
        normalise(KIND, whole)
        normalise(KIND, new, old)
        assert new == whole


def test_replicas_that_differ_in_the_name_of_their_tokens_volume_are_checked_once_for_each_set_of_gates():
    checked = []
    check = replicas.once_for_replicas(checked.append)
    for suffix, gates in (('bbbbb', DEFAULT), ('ccccc', DEFAULT), ('ddddd', gates_of('1.33'))):
        spec = {'volumes': [{'name': f'kube-api-access-{suffix}'}]}
        check(Root({'metadata': {'generateName': 'a'}, 'spec': spec}, gates=gates))
    assert [pod.gates for pod in checked] == [DEFAULT, gates_of('1.33')]
