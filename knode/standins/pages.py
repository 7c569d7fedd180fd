"""Where the images of web servers keep their pages, and the first page of each."""

NGINX = (
    '/usr/share/nginx/html',
    b'<!DOCTYPE html>\n<html>\n<head>\n<title>Welcome to nginx!</title>\n</head>\n'
    b'<body>\n<h1>Welcome to nginx!</h1>\n</body>\n</html>\n',
)
HTTPD = '/usr/local/apache2/htdocs', b'<html><body><h1>It works!</h1></body></html>\n'
PAGES = {'nginx': NGINX, 'nginx-unprivileged': NGINX, 'httpd': HTTPD}
