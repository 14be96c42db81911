"""Add the user bob over HTTP and locate his phones: add_user.py CA_FILE TOKEN_FILE https://HOST:7400"""

import json
import ssl
import sys
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

ca_file, token_file, url = sys.argv[1:]
token, _, certificate = Path(token_file).read_text().partition("\n")
tls = ssl.create_default_context(cafile=ca_file)
if certificate.strip():
    tls.load_cert_chain(token_file)


def call(method: str, path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    try:
        with urlopen(Request(url + path, data, headers, method=method), context=tls, timeout=30) as response:
            return json.load(response)
    except HTTPError as error:
        sys.exit(json.load(error)["error"]["message"])


call("PUT", "/v1/users/bob?expect.absent=true", {"numbers": ["1002"]})
call("PUT", "/v1/devices/bob?expect.absent=true", {"user": "bob", "password": "battery staple"})
for record in call("GET", "/v1/where/1002")["devices"]:
    nodes = [binding["node_name"] for binding in record["bindings"] if binding["live"]]
    print(record["device"]["id"], "is at", ", ".join(nodes) or "no server")
