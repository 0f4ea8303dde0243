"""A certificate authority of openssl, for certificates that raftcached has not made itself."""

import pathlib
import subprocess

REQUEST = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 90".split()


class Authority:
    def __init__(self, folder: pathlib.Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.certificate, self.key = self.create("ca", ["-addext", "keyUsage=keyCertSign"])

    def issue(
        self, name: str, alternatives: list[str], usages: str = "serverAuth,clientAuth"
    ) -> tuple[pathlib.Path, pathlib.Path]:
        """Returns a certificate and its key. `alternatives` are names such as `DNS:shop`."""
        options = ["-CA", str(self.certificate), "-CAkey", str(self.key)]
        options += ["-addext", f"subjectAltName={','.join(alternatives)}"]
        options += ["-addext", f"extendedKeyUsage={usages}", "-addext", "basicConstraints=CA:FALSE"]
        return self.create(name, options)

    def create(self, name: str, options: list[str]) -> tuple[pathlib.Path, pathlib.Path]:
        certificate, key = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        files = ["-subj", f"/CN={name}", "-out", str(certificate), "-keyout", str(key)]
        subprocess.run(REQUEST + files + options, check=True, capture_output=True)
        return certificate, key
