"""A program with an admission and a conversion webhook, at the port and the paths that kubebuilder uses."""

import base64
import json
import os
import ssl
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

CERTIFICATES = '/tmp/k8s-webhook-server/serving-certs'


class Reviews(BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
        request = review.pop('request')
        time.sleep(1)
        if self.path.startswith('/convert'):
            converted = [
                obj | {'apiVersion': request['desiredAPIVersion'], 'converted': True} for obj in request['objects']
            ]
            answer = {'result': {'status': 'Success'}, 'convertedObjects': converted}
        else:
            patch = json.dumps([{'op': 'add', 'path': '/admittedBy', 'value': os.getpid()}])
            answer = {'allowed': True, 'patchType': 'JSONPatch', 'patch': base64.b64encode(patch.encode()).decode()}
        body = json.dumps(review | {'response': answer | {'uid': request['uid']}}).encode()
        self.send_response(200)
        self.send_header('Content-Type', 'application/json')
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == '__main__':
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f'{CERTIFICATES}/tls.crt', f'{CERTIFICATES}/tls.key')
    server = HTTPServer(('127.0.0.1', 9443), Reviews)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever(poll_interval=3600)
