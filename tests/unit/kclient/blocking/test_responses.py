"""The synchronous client's queries, and what it makes of statuses and streams."""

import http.server
import json
from contextlib import closing

import pytest

from kclient.blocking.errors import CommandError, ObjectFailures, Unreachable, error_of_response, kubectl_text
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kclient.kubeconfig import ClientConfig
from tests.support.servers import serving


class Echo(http.server.BaseHTTPRequestHandler):
    """Answers `/STATUS?QUERY` with that status, and with each parameter on a line."""

    def do_GET(self):
        path, _, query = self.path.partition('?')
        self.send_response(int(path.strip('/')))
        self.end_headers()
        self.wfile.write(''.join(f'{parameter}\n' for parameter in query.split('&')).encode())

    def log_message(self, *args):
        """Log nothing."""


@pytest.fixture
def web():
    with (
        serving(http.server.HTTPServer(('127.0.0.1', 0), Echo)) as server,
        closing(Http(ClientConfig((f'http://127.0.0.1:{server.server_port}',)), ())) as made,
    ):
        yield made


def test_a_query_has_gos_word_for_true_and_leaves_out_what_is_unset(web):
    params = {'watch': True, 'limit': 1, 'command': ['a b', 'c'], 'follow': False, 'selector': '', 'since': None}
    assert [*web.lines('/200', params)] == [b'watch=true', b'limit=1', b'command=a+b', b'command=c']


@pytest.mark.parametrize(
    'ask',
    [
        pytest.param(lambda web, path: web.raw('GET', path), id='request'),
        pytest.param(lambda web, path: [*web.stream(path)], id='stream'),
        pytest.param(lambda web, path: web.wait_for(path, {}, within_s=60), id='wait'),
    ],
)
def test_a_status_is_a_refusal_from_400_on(web, ask):
    ask(web, '/399')
    for code in (400, 500):
        with pytest.raises(ApiError) as raised:
            ask(web, f'/{code}')
        assert raised.value.code == code


@pytest.mark.parametrize(
    ('body', 'message'), [(b' no upstream\n', 'no upstream'), (b'[]', '[]'), (b'\n', 'Bad Gateway')]
)
def test_a_failure_without_a_status_is_told_by_its_body_or_else_by_its_code(body, message):
    assert kubectl_text(error_of_response(502, body)) == f'Error from server: {message}'


def test_several_failures_have_a_line_each_and_only_the_servers_name_it():
    failures = ObjectFailures([error_of_response(404, b'no such pod'), CommandError('no such file')])
    assert str(failures) == 'Error from server (NotFound): no such pod\nno such file'


def test_a_cause_of_an_invalid_object_has_its_field_if_it_names_one():
    causes = [{'field': 'spec.replicas', 'message': 'is negative'}, {'message': 'is too large'}]
    status = {'kind': 'Status', 'reason': 'Invalid', 'details': {'kind': 'Job', 'name': 'a', 'causes': causes}}
    text = kubectl_text(error_of_response(422, json.dumps(status).encode()))
    assert text == 'The Job "a" is invalid: \n* spec.replicas: is negative\n* is too large'


def test_a_host_with_other_letters_than_ascii_is_dialled_by_its_idna_name(monkeypatch):
    def refuse(address, timeout):
        dialled.add(address)
        raise ConnectionRefusedError

    dialled = set()
    monkeypatch.setattr('socket.create_connection', refuse)
    monkeypatch.setenv('no_proxy', '*')
    with closing(Http(ClientConfig(('http://bücher.test:1',)), ())) as web, pytest.raises(Unreachable):
        web.raw('GET', '/')
    assert dialled == {(b'xn--bcher-kva.test', 1)}


@pytest.mark.parametrize(
    ('code', 'status', 'text'),
    [
        (401, {}, 'error: You must be logged in to the server (Unauthorized)'),
        (422, {'reason': 'Invalid'}, 'The request is invalid: no'),
        (422, {'reason': 'Invalid', 'details': {'kind': 'Job'}}, 'The Job "" is invalid: no'),
        (
            422,
            {'reason': 'Invalid', 'details': {'causes': [{'field': 'a', 'message': 'b'}]}},
            'The request is invalid: a: b',
        ),
    ],
)
def test_a_refusal_has_the_words_of_kubectl(code, status, text):
    body = json.dumps({'kind': 'Status', 'message': 'no', **status}).encode()
    assert kubectl_text(error_of_response(code, body)) == text


def test_the_first_note_that_is_not_empty_says_what_the_command_did():
    error = error_of_response(403, b'no')
    for note in ('', 'error when creating "a.yaml"', 'later'):
        error.add_note(note)
    assert kubectl_text(error) == 'Error from server (Forbidden): error when creating "a.yaml": no'
