"""The match conditions of a webhook or a policy, when some of them fail."""

import pytest

from kapi.admission.cel import CelError, Scope
from kcore.features.gates import DEFAULT


class NoAuthorizer:
    def names(self):
        return {}


def holds(*sources):
    return Scope({'object': {}}, NoAuthorizer(), DEFAULT).holds({'expression': source} for source in sources)


def failure(key):
    return f"expression 'object.{key}' resulted in error: no such key: {key}"


@pytest.mark.parametrize(
    ('sources', 'message'),
    [(['true', 'object.a'], failure('a')), (['object.a', 'true', 'object.b'], f'[{failure("a")}, {failure("b")}]')],
)
def test_the_error_names_each_failed_condition_unless_another_is_false(sources, message):
    with pytest.raises(CelError) as error:
        holds(*sources)
    assert str(error.value) == message
    assert holds(*sources, 'false') is False
