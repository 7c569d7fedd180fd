"""Whether a node's stored credentials spare it a token."""

from kcore.env import Env
from knode.agent.join import Credentials


def test_credentials_with_a_missing_or_damaged_certificate_are_not_good(tmp_path):
    credentials = Credentials(Env.real(), tmp_path, 'n', '127.0.0.1')
    credentials.kubeconfig.write_text('{}')
    assert credentials.good() is False
    certificate, _ = credentials.pair('client')
    certificate.parent.mkdir()
    certificate.write_text('damaged')
    assert credentials.good() is False
