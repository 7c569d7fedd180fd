"""The indexes of selectors and labels answer as a walk over all objects does, with less work."""

from itertools import count

from hypothesis import given
from hypothesis import strategies as st

from kclient.informer import InformerSet
from kclient.reflector import Delete, Put
from kcontrol.controller import Ctx
from kcontrol.kinds import PODDISRUPTIONBUDGETS as BUDGETS
from kcontrol.selecting import keys_selecting, objects_matching
from kcore.meta.gvk import PODS
from kcore.meta.objects import key_of, labels_of, namespace_of
from kcore.meta.selectors import LabelSelector, from_label_selector

KEYS = st.sampled_from('ab')
VALUES = st.sampled_from(['', 'x', 'y'])
LABELS = st.dictionaries(KEYS, VALUES)
EXPRESSION = st.fixed_dictionaries(
    {'key': KEYS, 'operator': st.sampled_from(['In', 'NotIn']), 'values': st.lists(VALUES, min_size=1, max_size=2)}
) | st.fixed_dictionaries({'key': KEYS, 'operator': st.sampled_from(['Exists', 'DoesNotExist'])})
SELECTOR = st.none() | st.fixed_dictionaries(
    {'matchLabels': LABELS, 'matchExpressions': st.lists(EXPRESSION, max_size=2)}
)
CHANGE = st.tuples(
    st.sampled_from([PODS, BUDGETS]),
    st.sampled_from([Put, Put, Delete]),
    st.fixed_dictionaries({'namespace': st.sampled_from('mn'), 'name': st.sampled_from('12'), 'labels': LABELS}),
    SELECTOR,
)
VERSIONS = count(1)


def context() -> Ctx:
    return Ctx(None, None, InformerSet(None), None, None, None)


def change(c, resource, op, meta, selector=None):
    obj = {'metadata': meta | {'resourceVersion': str(next(VERSIONS))}, 'spec': {'selector': selector}}
    c.informer(resource).apply([op(obj)])


def selector_of(budget):
    return from_label_selector(budget['spec']['selector'])


@given(st.lists(CHANGE, min_size=8, max_size=30))
def test_both_selector_indexes_agree_with_a_full_scan_after_every_change(changes):
    c = context()
    for one in changes:
        change(c, *one)
        pods = c.list(PODS)
        budgets = c.list(BUDGETS)
        walked = {
            (key_of(budget), key_of(pod))
            for budget in budgets
            for pod in pods
            if namespace_of(budget) == namespace_of(pod) and selector_of(budget).matches(labels_of(pod))
        }
        assert {(key, key_of(pod)) for pod in pods for key in keys_selecting(c, BUDGETS, selector_of, pod)} == walked
        found = {
            (key_of(b), key_of(p)) for b in budgets for p in objects_matching(c, PODS, namespace_of(b), selector_of(b))
        }
        assert found == walked


def test_other_applications_of_a_namespace_are_not_examined(monkeypatch):
    c = context()
    looked = []
    matches = LabelSelector.matches
    for n in range(100):
        labels = {'app': f'app-{n}', 'tier': 'web'}
        meta = {'namespace': 'default', 'name': f'app-{n}', 'labels': labels}
        change(c, PODS, Put, meta)
        change(c, BUDGETS, Put, meta, {'matchLabels': labels})
    monkeypatch.setattr(LabelSelector, 'matches', lambda *args: looked.append(args) or matches(*args))
    pod = c.get(PODS, 'default/app-7')
    budget = c.get(BUDGETS, 'default/app-7')
    assert objects_matching(c, PODS, 'default', selector_of(budget)) == [pod]
    assert [*keys_selecting(c, BUDGETS, selector_of, pod)] == ['default/app-7']
    assert len(looked) <= 3
