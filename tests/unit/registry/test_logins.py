"""Logins, challenges and certificates, as Docker, Podman and containerd treat them."""

import asyncio
import base64
import json
import socket
import ssl
from types import SimpleNamespace
from urllib.parse import parse_qs

import pytest
from aiohttp import web

from kcore.env import Env
from kcore.network.http import session
from knode.images.reference import DOCKER_HUB
from knode.images.registry.client import RegistrySession, Repository
from knode.images.registry.dockerconfig import docker_logins
from knode.images.registry.hosts import HUB_ADDRESS, Hosts
from knode.images.registry.keyring import Keyring, Login, keyring_of_secrets, of_config
from knode.images.registry.tokens import basic
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable
from tests.support.certificates import Authority

VALID = Login('me', 'valid')
EXPIRED = {'username': 'me', 'password': 'expired'}


class Registry:
    """A registry with Harbor's challenges and GHCR's token service.

    Harbor answers a refused request that has credentials with a Basic challenge. GHCR gives no token for a wrong login.
    """

    def __init__(self):
        self.address = ''
        self.is_public = False
        self.token_methods = {'GET', 'POST'}
        self.tokens = {}
        """The actions that each token allows."""
        self.takes_basic = False
        self.revoked = ''
        """The paths at which only anonymous tokens work."""
        self.anonymous = set()

    async def handle(self, request):
        if request.path == '/token':
            return await self._token(request)
        shown = request.headers.get('Authorization', '')
        action = 'pull' if request.method in {'GET', 'HEAD'} else 'push'
        if self.revoked and self.revoked in request.path and shown and shown not in self.anonymous:
            return web.Response(status=403)
        if action in self.tokens.get(shown, ()) or (self.takes_basic and shown == basic(VALID)):
            return web.Response(text=request.scheme)
        bearer = f'Bearer realm="{request.scheme}://{self.address}/token",service="s",scope="repository:app:{action}"'
        return web.Response(status=401, headers={'WWW-Authenticate': 'Basic realm="harbor"' if shown else bearer})

    async def _token(self, request):
        if request.method not in self.token_methods:
            return web.Response(status=405)
        form = parse_qs(await request.text() or request.query_string)
        password = form.get('password') or form.get('refresh_token') or ['']
        shown = request.headers.get('Authorization')
        if shown:
            password = base64.b64decode(shown.split()[1]).decode().split(':')[1:]
        if password not in ([''], ['valid']):
            return web.json_response({'details': 'the token has expired'}, status=403)
        actions = {action for scope in ' '.join(form['scope']).split() for action in scope.split(':')[2].split(',')}
        if password == ['']:
            actions &= {'pull'} if self.is_public else set()
        token = str(len(self.tokens))
        if password == ['']:
            self.anonymous.add(f'Bearer {token}')
        self.tokens[f'Bearer {token}'] = actions
        return web.json_response({'access_token': token})


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.setenv('XDG_RUNTIME_DIR', str(tmp_path / 'run'))
    for name in ('XDG_CONFIG_HOME', 'REGISTRY_AUTH_FILE', 'DOCKER_AUTH_CONFIG'):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


@pytest.fixture
async def serve():
    runners = []

    async def start(tls=None):
        registry = Registry()
        runners.append(web.ServerRunner(web.Server(registry.handle)))
        await runners[-1].setup()
        await web.TCPSite(runners[-1], '127.0.0.1', 0, ssl_context=tls).start()
        registry.address = f'127.0.0.1:{runners[-1].addresses[0][1]}'
        return registry

    yield start
    for runner in runners:
        await runner.cleanup()


@pytest.fixture
async def connect():
    env = Env.real()
    async with session(env) as http:

        def repository(registry, login=None, *, insecure=(), **options):
            hosts = Hosts.of({}, insecure)
            [endpoint] = hosts.endpoints(registry.address)
            return Repository(RegistrySession(env, hosts, http), endpoint, 'app', login, Keyring(), **options)

        yield repository


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text if isinstance(text, bytes) else json.dumps(text).encode())
    return path


async def stored(home, name):
    return (await docker_logins(Env.real(), home / '.docker', [name.partition('/')[0]])).logins(name)


async def test_a_push_asks_for_its_right_with_the_first_token(serve, connect):
    registry = await serve()
    repository = connect(registry, VALID, pushing=True)
    await repository.request('HEAD', 'blobs/sha256:1', {})
    assert (await repository.request('POST', 'blobs/uploads/', {})).status == 200
    assert list(registry.tokens.values()) == [{'pull', 'push'}]


@pytest.mark.parametrize('login', [VALID, None])
async def test_a_pull_goes_on_when_its_token_has_expired(serve, connect, login):
    registry = await serve()
    registry.is_public = registry.takes_basic = True
    repository = connect(registry, login)
    await repository.document('manifests/1')
    registry.tokens['Bearer 0'] = set()
    assert await repository.document('blobs/sha256:1') == b'http'


async def test_an_expired_login_of_the_user_blocks_no_public_image_and_is_named_otherwise(serve, connect, home):
    registry = await serve()
    file = write(home / '.docker' / 'config.json', {'auths': {registry.address: EXPIRED}})
    [login] = await stored(home, f'{registry.address}/app')
    with pytest.raises(RegistryRefused, match=f'the login in {file} was refused: .*the token has expired'):
        await connect(registry, login).document('manifests/1')
    registry.is_public = True
    assert await connect(registry, login).document('manifests/1') == b'http'
    with pytest.raises(RegistryRefused, match=f'the token has expired; the login is in {file}'):
        await connect(registry, login, pushing=True).request('HEAD', 'blobs/sha256:1', {})
    with pytest.raises(RegistryRefused, match='403'):  # as for the kubelet, a pod's Secret has to be right
        await connect(registry, Login('me', 'expired')).document('manifests/1')


@pytest.mark.parametrize('refused', ['manifests', 'blobs'])
@pytest.mark.parametrize('entry', [{'username': 'me', 'password': 'valid'}, {'registrytoken': 'stale'}])
async def test_a_login_that_the_registry_itself_refuses_blocks_no_public_image(serve, connect, home, entry, refused):
    registry = await serve()
    registry.is_public = True
    registry.revoked = refused
    registry.tokens['Bearer stale'] = {'pull'}
    file = write(home / '.docker' / 'config.json', {'auths': {registry.address: entry}})
    [login] = await stored(home, f'{registry.address}/app')
    repository = connect(registry, login)
    assert await repository.document('manifests/1') == b'http'
    assert await asyncio.gather(*(repository.document(f'blobs/sha256:{n}') for n in range(3))) == [b'http'] * 3
    assert repository.refused_login.startswith(f'the login in {file} was refused: unexpected status')


def secret(content, kind='dockerconfigjson'):
    text = content if isinstance(content, bytes) else json.dumps(content).encode()
    data = {f'.{kind}': base64.b64encode(text).decode()}
    return {'metadata': {'name': 's'}, 'type': f'kubernetes.io/{kind}', 'data': data}


@pytest.mark.parametrize('entry', [{'Username': 'me', 'PASSWORD': 'valid'}, {'Auth': 'bWU6\ndmFsaWQ'}])
async def test_the_keys_of_a_login_have_any_case_as_in_go(home, entry):
    config = {'Auths': {'r.test': entry}}
    write(home / '.docker' / 'config.json', config)
    assert await stored(home, 'r.test/app') == keyring_of_secrets([secret(config)]).logins('r.test/app') == (VALID,)


async def test_a_login_for_the_hubs_own_address_serves_both_of_its_names(home):
    write(home / '.docker' / 'config.json', {'auths': {HUB_ADDRESS: {'username': 'me', 'password': 'valid'}}})
    for host in (HUB_ADDRESS, DOCKER_HUB):
        assert await stored(home, f'{host}/me/app') == (VALID,)


@pytest.mark.parametrize(
    ('given', 'why'),
    [
        (secret({}, 'basic-auth'), 'the Secret s is skipped: its type is not kubernetes.io/dockerconfigjson'),
        (secret(b'{'), 'the Secret s is skipped: its .dockerconfigjson is not JSON'),
        (secret({'r.test': EXPIRED}), 'the Secret s is skipped: it has no login'),
        (secret({'auths': {'me:hush@r.test': 'hush'}}), 'for r.test in the Secret s is skipped: it is no JSON object'),
        (secret({'auths': {'r.test': {'auth': 'hush'}}}), 'its auth is not the base64 of NAME:PASSWORD'),
        (secret({'auths': {'r.test': {'auth': 'bWU6', 'identitytoken': 'hush'}}}), 'which a kubelet does not read'),
    ],
)
def test_a_pull_secret_that_a_kubelet_cannot_use_is_named_without_its_content(given, why):
    keyring = keyring_of_secrets([given])
    [said] = keyring.skipped
    assert not keyring.entries
    assert why in said
    assert 'hush' not in said


async def test_a_broken_file_or_helper_of_the_user_is_named_and_the_other_logins_stay(home, monkeypatch):
    async def run(*_, **__):
        raise FileNotFoundError(2, 'No such file or directory')

    monkeypatch.setattr('knode.images.registry.dockerconfig.run', run)
    broken = write(home / 'run' / 'containers' / 'auth.json', b'{')
    auths = {'r.test': {'username': 'me', 'password': 'valid'}, 'kept-by-the-helper.test': {}}
    file = write(home / '.docker' / 'config.json', {'CredsStore': 'missing', 'auths': auths})
    keyring = await docker_logins(Env.real(), file.parent, ['r.test'])
    assert keyring.logins('r.test/app') == (VALID,)
    of_helper, of_file = keyring.skipped
    assert of_helper.startswith(f'the credential helper docker-credential-missing of {file} failed for r.test')
    assert of_file.startswith(f'{broken} is skipped: the file is not JSON')


@pytest.mark.parametrize('method', ['GET', 'POST'])
@pytest.mark.parametrize('entry', [{'username': 'me', 'password': 'valid'}, {'identitytoken': 'valid'}])
async def test_a_token_service_may_know_only_one_method(serve, connect, method, entry):
    registry = await serve()
    registry.token_methods = {method}
    [login] = of_config({'r.test': entry}).logins('r.test/app')
    assert await connect(registry, login).document('manifests/1') == b'http'


async def test_a_registry_token_is_sent_as_it_is(serve, connect):
    registry = await serve()
    registry.tokens['Bearer given'] = {'pull'}
    [login] = of_config({'r.test': {'registrytoken': 'given'}}).logins('r.test/app')
    assert await connect(registry, login).document('manifests/1') == b'http'


@pytest.mark.parametrize('file', ['run/containers/auth.json', '.config/containers/auth.json', 'named.json'])
async def test_podmans_logins_follow_dockers(home, monkeypatch, file):
    if file == 'named.json':
        monkeypatch.setenv('REGISTRY_AUTH_FILE', str(home / file))
    write(home / '.docker' / 'config.json', {'auths': {'https://index.docker.io/v1/': EXPIRED}})
    write(home / file, {'auths': {'docker.io': {'username': 'me', 'password': 'valid'}}})
    assert await stored(home, 'docker.io/library/app') == (Login('me', 'expired'), VALID)


async def test_dockers_variable_comes_before_its_file_and_a_broken_one_is_named_without_its_content(home, monkeypatch):
    write(home / '.docker' / 'config.json', {'auths': {'r.test': EXPIRED}})
    monkeypatch.setenv('DOCKER_AUTH_CONFIG', json.dumps({'auths': {'r.test': {'auth': 'bWU6dmFsaWQ='}}}))
    assert await stored(home, 'r.test/app') == (VALID, Login('me', 'expired'))
    assert await stored(home, 'other.test/app') == ()
    monkeypatch.setenv('DOCKER_AUTH_CONFIG', '{"auths": hush')
    keyring = await docker_logins(Env.real(), home / '.docker', ['r.test'])
    [said] = keyring.skipped
    assert said.startswith('DOCKER_AUTH_CONFIG is skipped: the variable is not JSON')
    assert 'hush' not in said
    assert keyring.logins('r.test/app') == (Login('me', 'expired'),)


async def test_a_path_in_the_key_limits_a_login_of_podman_and_none_of_docker(home):
    write(home / '.docker' / 'config.json', {'auths': {'https://r.test/team': EXPIRED}})
    write(home / 'run/containers/auth.json', {'auths': {'r.test/team': {'username': 'me', 'password': 'valid'}}})
    assert await stored(home, 'r.test/team/app') == (Login('me', 'expired'), VALID)
    assert await stored(home, 'r.test/other/app') == (Login('me', 'expired'),)


async def test_the_users_login_for_docker_hub_does_not_hide_that_of_a_pod(home):
    write(home / '.docker' / 'config.json', {'auths': {'docker.io': EXPIRED}})
    of_pod = of_config({'https://index.docker.io/v1/': {'username': 'me', 'password': 'valid'}})
    keyring = of_pod + await docker_logins(Env.real(), home / '.docker', ['docker.io'])
    assert keyring.logins('docker.io/library/app') == (VALID, Login('me', 'expired'))


def test_a_mirror_gets_the_login_that_is_stored_for_its_name():
    mirror, _ = Hosts.of({'r.test': 'https://mirror.test'}, ()).endpoints('r.test')
    assert of_config({'mirror.test': EXPIRED}).logins(f'{mirror.host}/app') == (Login('me', 'expired'),)


def server_context(authority, *, wants_client=False):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue('server', 'registry'))
    if wants_client:
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(authority.file)
    return context


@pytest.mark.parametrize('scheme', ['https', 'http'])
@pytest.mark.parametrize('network', ['', '127.0.0.0/24'])
@pytest.mark.both_loops
async def test_an_insecure_registry_has_any_certificate_or_no_tls(serve, connect, home, scheme, network):
    registry = await serve(server_context(Authority(home)) if scheme == 'https' else None)
    repository = connect(registry, VALID, insecure=[network or registry.address])
    assert await repository.document('manifests/1') == scheme.encode()


@pytest.mark.parametrize('scheme', ['https', 'http'])
async def test_a_name_is_insecure_if_all_its_addresses_are_in_insecure_networks(
    serve, connect, home, monkeypatch, scheme
):
    async def look_up(_name, port, **_):
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, '', (ip, port)) for ip in ('127.0.0.1', '127.0.1.1')]

    registry = await serve(server_context(Authority(home)) if scheme == 'https' else None)
    registry.address = registry.address.replace('127.0.0.1', 'r.test')
    monkeypatch.setenv('NO_PROXY', '*')
    monkeypatch.setattr(asyncio.get_running_loop(), 'getaddrinfo', look_up)
    with pytest.raises(RegistryUnreachable, match=r'Get "https://r\.test'):
        await connect(registry, VALID, insecure=['127.0.0.0/24', '::1/128']).document('manifests/1')
    assert await connect(registry, VALID, insecure=['127.0.0.0/16']).document('manifests/1') == scheme.encode()


@pytest.mark.parametrize('tool', ['docker', 'containers'])
async def test_the_authority_and_the_client_certificate_come_from_certs_d(serve, connect, home, tool):
    authority = Authority(home)
    registry = await serve(server_context(authority, wants_client=True))
    folder = home / '.config' / tool / 'certs.d' / registry.address
    certificate, key = authority.issue('client', 'me')
    write(folder / 'client.cert', certificate.read_bytes())
    with pytest.raises(ImageError, match=r'client\.key'):
        await connect(registry, VALID).document('manifests/1')
    write(folder / 'client.key', key.read_bytes())
    write(folder / 'ca.crt', Authority(home, 'other').file.read_bytes())
    with pytest.raises(RegistryUnreachable, match='failed to verify certificate'):
        await connect(registry, VALID).document('manifests/1')
    write(folder / 'second.crt', authority.file.read_bytes())
    assert await connect(registry, VALID).document('manifests/1') == b'https'


async def test_without_the_users_directory_only_the_nodes_own_file_counts(tmp_path, monkeypatch):
    def config(user):
        return json.dumps({'auths': {'r.test': {'username': user, 'password': 'p'}}})

    monkeypatch.setenv('DOCKER_AUTH_CONFIG', config('variable'))
    monkeypatch.setenv('REGISTRY_AUTH_FILE', str(tmp_path / 'podman.json'))
    for user in ('podman', 'node'):
        (tmp_path / f'{user}.json').write_text(config(user))
    keyring = await docker_logins(Env.real(), None, ['r.test'], tmp_path / 'node.json')
    assert [login.username for login in keyring.logins('r.test/app')] == ['node']


@pytest.mark.parametrize('output', [b'text', b'{}'])
async def test_a_credential_helper_that_prints_no_login_is_named(home, monkeypatch, output):
    async def run(*_, **__):
        return SimpleNamespace(code=0, stdout=output)

    monkeypatch.setattr('knode.images.registry.dockerconfig.run', run)
    file = write(home / '.docker' / 'config.json', {'credsStore': 'odd'})
    [problem] = (await docker_logins(Env.real(), file.parent, ['r.test'])).skipped
    assert problem.endswith('failed for r.test: its output is not a JSON object with Username and Secret')


@pytest.mark.parametrize('body', ['text', '{}', '[]'])
async def test_a_token_service_that_answers_without_a_token_is_named(serve, connect, body):
    async def token(_):
        return web.Response(text=body)

    registry = await serve()
    registry._token = token
    with pytest.raises(RegistryRefused, match='gave no token'):
        await connect(registry, VALID).document('manifests/1')


async def test_a_host_that_cannot_be_looked_up_is_in_no_insecure_network(monkeypatch):
    async def addresses_of(_):
        raise socket.gaierror(socket.EAI_NONAME, 'Name or service not known')

    monkeypatch.setattr('knode.images.registry.hosts.addresses_of', addresses_of)
    hosts = Hosts.of({}, ['127.0.0.0/8'])
    [endpoint] = hosts.endpoints('r.test')
    assert (await hosts.resolved(endpoint.url)).is_in_networks == {'r.test': False}
