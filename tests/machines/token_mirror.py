"""A mirror that wants a bearer token: `token_mirror.py ADDRESS PORT`. It prints each login that it gets, and has no private images."""

import base64
import sys
from socketserver import ThreadingTCPServer

from registry import Registry

LOGIN = "mirror:secret"


class Mirror(Registry):
    def do_GET(self) -> None:
        scheme, _, value = self.headers.get("Authorization", "").partition(" ")
        login = base64.b64decode(value).decode() if scheme == "Basic" else ""
        if login:
            print(f"login={login};", flush=True)
        if (scheme, value) != ("Bearer", "good"):
            self.authenticate(is_admitted=self.path.startswith("/token") and login == LOGIN)
        elif "/private/" in self.path:
            self.send_error(404)
        else:
            super().do_GET()

    def authenticate(self, is_admitted: bool) -> None:
        self.send_response(200 if is_admitted else 401)
        self.send_header("WWW-Authenticate", f'Bearer realm="http://{self.headers["Host"]}/token",service="mirror"')
        self.end_headers()
        if is_admitted:
            self.wfile.write(b'{"token": "good"}')

    def do_POST(self) -> None:
        """Refuses OAuth, so that the client repeats its login in a GET."""
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_error(404)

    do_HEAD = do_GET


if __name__ == "__main__":
    ThreadingTCPServer((sys.argv[1], int(sys.argv[2])), Mirror).serve_forever()
