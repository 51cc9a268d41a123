"""Self-signed certificates for the servers and clients of a test."""

import subprocess
from pathlib import Path

from lab import HERE


def create(name: str, subject: str = f"IP:{HERE}") -> tuple[Path, Path]:
    """Returns the files of a new certificate for this host or `subject`, and of its key."""
    certificate, key = Path(f"{name}.crt").resolve(), Path(f"{name}.key").resolve()
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    command += ["-subj", f"/CN={name}", "-addext", f"subjectAltName={subject}"]
    command += ["-addext", "basicConstraints=critical,CA:FALSE", "-keyout", str(key), "-out", str(certificate)]
    subprocess.run(command, stderr=subprocess.DEVNULL, check=True)
    return certificate, key
