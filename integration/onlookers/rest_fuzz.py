"""Sends the REST API the requests that Schemathesis generates from its OpenAPI description."""

import os
import subprocess
import sys
from pathlib import Path

import lab
from lab import Rest, get


def case_a_fuzzer_finds_no_failure():
    # Without the other node, orders that would move the role are refused and not followed.
    lab.order("stop b")
    lab.until("a quorum", lambda: get("a", "/ha")["leaders"] == {"control": "a", "state": "a"})
    # Until the node is known to be silent, a question for it has an unknown outcome: 504.
    lab.until("it to be given up", lambda: Rest("a")("GET", "/ha?node=b").status == 409)
    checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
    fuzzer = [Path(sys.executable).with_name("schemathesis"), "--no-color", "run", f"https://{lab.ADDRESS['a']}:{lab.PORT}/api/v1/openapi.json"]
    options = ["--tls-verify", "nodes.crt", "-H", f"Authorization: Bearer {lab.KEY}", "--checks", checks, "--request-timeout", "15"]
    effort = ["--suppress-health-check", "too_slow", "--phases", "coverage,fuzzing", "--max-examples", os.environ.get("TANDEM_EXAMPLES", "10"), "--seed", os.environ.get("TANDEM_SEED", "1")]
    done = subprocess.run(fuzzer + options + effort, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-8000:] + done.stderr
    print("  " + next(line.strip() for line in done.stdout.splitlines() if "generated," in line))


lab.run(*lab.cases(globals(), "case_"))
