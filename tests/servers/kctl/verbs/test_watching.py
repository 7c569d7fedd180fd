"""A wait of kctl at a server that hangs."""

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kcore.meta.gvk import PODS
from kctl.verbs.lib import watching


def test_a_watch_that_outlasts_its_time_is_replaced_by_a_new_list(monkeypatch):
    phases = iter(['Pending', 'Running'])
    client_left = threading.Event()

    class Hanging(BaseHTTPRequestHandler):
        timeout = 30  # less than the client's limit for other requests

        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            if 'watch=true' in self.path:
                self.rfile.read()
                client_left.set()
            else:
                self.wfile.write(json.dumps({'items': [{'status': {'phase': next(phases)}}]}).encode())

    monkeypatch.setattr(watching, 'WATCH_S', 1)
    monkeypatch.setattr(watching, 'GRACE_S', 0)
    with ThreadingHTTPServer(('127.0.0.1', 0), Hanging) as server, contextlib.ExitStack() as stack:
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        http = Http(ClientConfig((f'http://127.0.0.1:{server.server_port}',)), ())
        stack.callback(http.close)
        pod = SimpleNamespace(known=SimpleNamespace(resource=PODS), namespace='default', name='web')
        states = watching.states(SimpleNamespace(http=http), pod, None)
        assert [next(states)['status']['phase'] for _ in range(2)] == ['Pending', 'Running']
        assert client_left.wait(30)
