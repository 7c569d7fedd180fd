"""The key with which the controller manager signs certificates."""

import pytest

from kcontrol.controllers.certificates.signing import BadAuthority, authority
from tests.support.certificates import IS_CA, certificate, new_key, pem, subject_of
from tests.support.odd_keys import on_unknown_curve


def test_a_key_on_an_unknown_curve_is_refused_with_its_flag():
    key = new_key()
    ca = certificate(subject_of('ca'), key, critical=[IS_CA])
    with pytest.raises(BadAuthority, match='--cluster-signing-key-file'):
        authority(pem(ca), on_unknown_curve(pem(key)))
