"""A webhook in a pod, and helpers for pods that run servers."""

from kclient.errors import ApiError
from kcore.meta.gvk import CONFIGMAPS, Resource


async def refusal(pods):
    """The API server's reason for refusing a new ConfigMap; empty if it accepts it."""
    try:
        await pods.client.create(CONFIGMAPS, {'metadata': {'generateName': 'c', 'namespace': pods.namespace}})
    except ApiError as e:
        return str(e)
    return ''


def probed(**probe):
    return {'readinessProbe': {**probe, 'periodSeconds': 1, 'timeoutSeconds': 10}}


def patiently(command):
    """Wrap a command so that it is retried: Services are programmed a moment after their pods are ready."""
    return f'for i in $(seq 300); do {command} 2>/dev/null && break; sleep 0.1; done'


VALIDATING = Resource(
    'admissionregistration.k8s.io',
    'v1',
    'validatingwebhookconfigurations',
    'ValidatingWebhookConfiguration',
    namespaced=False,
)
WEBHOOK = """
import http.server, json, socketserver, ssl
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
        review['response'] = {'uid': review['request']['uid'], 'allowed': False, 'status': {'message': 'not today'}}
        self.do_GET(json.dumps(review))
    def do_GET(self, body='here'):
        self.wfile.write(f'HTTP/1.0 200 OK\\r\\nContent-Length: {len(body)}\\r\\n\\r\\n{body}'.encode())
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain('/tls/pair')
server = socketserver.ThreadingTCPServer(('', 443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""
