"""Device selectors: what the API server accepts, and what they evaluate to."""

import pytest

from kapi.cel.devices import selector_problem
from kcore.allocator.inventory import SelectorFailure
from kcore.allocator.selectors import evaluate
from kcore.cel.compiler import check
from kcore.cel.lexer import CompileError
from kcore.cel.releases import STORED
from kcore.features.gates import gates_of

DEVICE = {
    'attributes': {
        'model': {'string': 'a100'},
        'pci.io/root': {'int': 0},
        'fast': {'bool': True},
        'v': {'version': '1.2.3'},
    },
    'capacity': {'memory': {'value': '40Gi'}},
}
OWN = 'device.attributes["gpu.io"]'
NESTED = 'device.attributes.all(a, device.attributes[a].all(b, device.attributes[a].all(c, %s)))'


@pytest.mark.parametrize(
    ('expression', 'result'),
    [
        ('device.driver == "gpu.io" && !device.allowMultipleAllocations', True),
        (f'{OWN}.model.matches("^a1") && device.attributes["pci.io"].root == 0', True),
        (f'{OWN}.fast', True),
        (f'{OWN}.v.isGreaterThan(semver("1.10.0"))', False),
        ('device.capacity["gpu.io"].memory.compareTo(quantity("40960Mi")) == 0', True),
        ('"other.io" in device.attributes || has(device.attributes["other.io"].model)', False),
        ('device.attributes["other.io"].?model.orValue("none") == "none"', True),
        (f'cel.bind(a, {OWN}, cel.bind(m, a.model, a.fast && m.size() == 4))', True),
        (f'cel.bind(a, {OWN}.missing, true || a)', True),
        (f'cel.bind(a, {OWN}.missing, a == 1)', SelectorFailure('no such key: missing', lacks_key=True)),
        ('device.attributes["other.io"].model == "a100"', SelectorFailure('no such key: model', lacks_key=True)),
        (f'{OWN}.model', SelectorFailure('CEL result of type string could not be converted to bool')),
        (NESTED % 'b != c', False),
    ],
)
def test_an_accepted_selector_gives_its_result(expression, result):
    assert selector_problem(expression, gates_of('1.36')) is None
    assert evaluate(expression, 'gpu.io', DEVICE, gates_of('1.36'))[0] == result


@pytest.mark.parametrize(
    ('expression', 'detail'),
    [
        ('device.model', "compilation failed: ERROR: <input>:1:7: undefined field 'model'"),
        ('device.allowMultipleAllocations', "compilation failed: ERROR: <input>:1:7: undefined field 'allowMultiple"),
        ('device.driver', 'must evaluate to bool or the unknown type, not string'),
        ('device.capacity["gpu.io"].memory > 1', 'compilation failed: ERROR: <input>:1:34: found no matching overload'),
        ('cel.bind(a, 1, a + "b") == 1', 'compilation failed: ERROR: <input>:1:18: found no matching overload'),
        (NESTED % 'device.attributes[a].all(d, d != c)', 'too complex, exceeds cost limit'),
    ],
)
def test_a_faulty_selector_is_refused_with_its_reason(expression, detail):
    assert selector_problem(expression, gates_of('1.34')).detail.startswith(detail)


def test_a_stored_selector_may_use_a_field_whose_gate_is_closed():
    assert selector_problem('device.allowMultipleAllocations', gates_of('1.34'), stored=True) is None


def test_only_device_selectors_may_bind_names():
    with pytest.raises(CompileError, match="undeclared reference to 'bind'"):
        check('cel.bind(a, 1, a == 1)', {}, STORED)


@pytest.mark.parametrize('value', ['device.attributes[a].model', 'device.attributes[a]["model"]', 'device.driver'])
def test_the_cost_of_a_selector_counts_on_the_short_texts_of_a_device(value):
    assert selector_problem(f'device.attributes.all(a, {value}.matches("^a1"))', gates_of('1.34')) is None
