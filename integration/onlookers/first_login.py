"""`tandem create-admin` on a router that has no users and no API."""

import json
import os
import re
import subprocess
import sys

import lab

LOGIN = """
import ssl, sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context()))
opener.open(sys.argv[1] + "api/v1/login", sys.argv[2].encode(), timeout=10)
"""


def tandem(*words, typed="", status=0):
    command = [os.environ["TANDEM_PROGRAM"], *words, "--socket", "a/tandem.sock"]
    done = subprocess.run(command, input=typed, capture_output=True, text=True, check=False)
    assert done.returncode == status, done
    return done.stdout + done.stderr


def token(password):
    return lab.until("a login", lambda: lab.Rest("b", None)("POST", "/login", {"user": "admin", "password": password}).json.get("token"))


def the_printed_url_and_password_work():
    addresses = [f"delete config authority router pair node {it} api-address" for it in "ab"]
    tandem("shell", "delete config authority access-management", *addresses, "commit")
    for words, error in [(["--interface", "dmz"], "no network-interface dmz"), (["--address", "c=198.18.0.9"], "no node c"), (["a b"], "not allowed")]:
        assert error in tandem("create-admin", *words, status=1)

    printed = lab.until("the cluster version", lambda: tandem("create-admin", "--interface", "lan"))
    print(printed)
    url, password = (re.search(rf"{it}: +(\S+)", printed)[1] for it in ["URL", "Password"])
    login = lab.inside("client a", sys.executable, "-c", LOGIN, url, json.dumps({"user": "admin", "password": password}))
    assert url == f"https://192.0.2.1:{lab.PORT}/"
    lab.until("a login from the LAN", lambda: subprocess.run(login, check=False).returncode == 0)

    again = json.loads(tandem("create-admin", "--json", *(f"--address={node}={ip}" for node, ip in lab.ADDRESS.items())))
    assert (again["urls"], again["password"]) == ([f"https://{ip}:{lab.PORT}/" for ip in lab.ADDRESS.values()], None)
    change = {"edits": ["authority tenant guest"], "base": again["revision"]}
    assert lab.Rest("b", token(password))("PATCH", "/config", change).status == 200

    assert "at least 9" in tandem("create-admin", "--ask-password", typed="short\nshort\n", status=1)
    assert "battery" not in tandem("create-admin", "--ask-password", typed="battery staple\n" * 2)
    token("battery staple")

    key = "config authority access-management api-key ci"
    assert "Commit to activate" in tandem("shell", key, "user admin", "scope config-read", "create api-key ci", "commit")


lab.run(the_printed_url_and_password_work)
