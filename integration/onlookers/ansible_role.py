"""The Ansible role, run by ansible-playbook: check mode, the diff, and a second run."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import lab

PASSWORD = "battery staple"
OBJECTS = [
    {"kind": "network", "name": "lab", "fields": {"vlan": 40, "address": "198.19.40.1/24", "dhcp": False}},
    {"kind": "port-forward", "name": "app", "fields": {"public-port": [80, 443], "server": "198.19.40.9"}},
    {"kind": "user", "name": "ann", "fields": {"password": PASSWORD}},
]


def play(*options, status=0, **variables):
    """Returns the number of changed tasks, and the output."""
    given = {"url": f"https://{lab.ADDRESS['b']}:{lab.PORT}", "api_key": lab.KEY, "ca_file": str(Path("nodes.crt").resolve()), **variables}
    given = {f"tandem_{name}": value for name, value in given.items()} | {"ansible_python_interpreter": sys.executable}
    Path("site.yml").write_text(json.dumps([{"hosts": "localhost", "connection": "local", "gather_facts": False, "vars": given, "roles": ["tandem"]}]))
    environment = {"PATH": os.environ["PATH"], "HOME": os.getcwd(), "LC_ALL": "C.UTF-8", "PYTHONDONTWRITEBYTECODE": "1", "ANSIBLE_PIPELINING": "1"}
    environment |= {"ANSIBLE_ROLES_PATH": str(Path(__file__).parents[2] / "ops/ansible/roles"), "ANSIBLE_REMOTE_TMP": "tmp"}
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", "localhost,", "-v", "--diff", *options, "site.yml"]
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    assert done.returncode == status and PASSWORD not in output and lab.KEY not in output, output
    return int(re.search(r"changed=(\d+)", output)[1]), output


def case_objects():
    # The first edit also formats the text.
    lab.edit("authority tenant spare")
    before = lab.get("b", "/config")
    changed, output = play("--check", objects=OBJECTS)
    assert changed and "port-forward app public-port 443" in output and lab.get("b", "/config")["revision"] == before["revision"], output
    assert [play(objects=OBJECTS)[0] for _ in range(2)] == [1, 0]
    assert lab.get("b", "/config")["revision"] == before["revision"] + len(OBJECTS)
    assert [play(objects=[{**it, "state": "absent"} for it in reversed(OBJECTS)])[0] for _ in range(2)] == [1, 0]
    assert lab.get("b", "/config")["text"] == before["text"]
    assert "VLAN" in play(objects=[{"kind": "network", "name": "lab", "fields": {"vlan": 5000}}], status=2)[1]


def case_slip_opens_nothing():
    before, forward = lab.get("b", "/config")["revision"], {"kind": "port-forward", "name": "app", "fields": {"public-port": 83, "server": "192.0.2.80"}}
    assert "unknown keys allowed-sources" in play(objects=[{**forward, "allowed-sources": "203.0.113.10"}], status=2)[1]
    for empty in [None, []]:
        assert "has no value" in play(objects=[{**forward, "fields": {**forward["fields"], "allowed-sources": empty}}], status=2)[1]
    assert lab.get("b", "/config")["revision"] == before


def case_whole_configuration():
    text = lab.get("b", "/config")["text"] + "# for visitors\nconfig authority tenant guest\n"
    changed, output = play("--check", config=text)
    assert changed and "config authority tenant guest" in output and "tenant guest" not in lab.get("b", "/config")["text"]
    assert [play(config=text)[0] for _ in range(2)] == [1, 0]


lab.run(*lab.cases(globals(), "case_"))
