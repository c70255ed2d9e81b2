"""Runs etcd and Kubernetes's API server, controllers and scheduler on loopback."""

import json
import secrets
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

Json = dict[str, Any]

NAMESPACE = "databases"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
SERVER = "https://127.0.0.1:28443"
CONTROLLERS = "statefulset,disruption,job,cronjob,endpointslice,persistentvolume-binder,pvc-protection,serviceaccount"


def run(*command: str | Path, stdin: str = "", env: dict[str, str] | None = None) -> str:
    result = subprocess.run(command, input=stdin, env=env, text=True, capture_output=True, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))} failed:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def wait_until(description: str, condition: Callable[[], object], seconds: int = 180) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} seconds until {description}")
        time.sleep(0.5)


class ControlPlane:
    def __init__(self, work: Path) -> None:
        self.work = work
        self.token = secrets.token_hex()
        self.config = work / "kubeconfig"
        key, certificate = work / "api.key", work / "api.crt"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", key, "-out", certificate)
        self.tls = ssl.create_default_context(cafile=certificate)
        (work / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.config.touch(0o600)
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "check",
            "clusters": [{"name": "check", "cluster": {"server": SERVER, "certificate-authority": str(certificate)}}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "check", "context": {"cluster": "check", "user": "admin", "namespace": NAMESPACE}}],
        }))
        etcd, peer = "http://127.0.0.1:28379", "http://127.0.0.1:28380"
        self.spawn("etcd", f"--data-dir={work}/etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
                   f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        self.spawn("kube-apiserver", f"--etcd-servers={etcd}", "--bind-address=127.0.0.1", "--secure-port=28443",
                   "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.214.0.0/24",
                   f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={work}/tokens",
                   f"--service-account-issuer={SERVER}", f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
                   "--authorization-mode=RBAC", "--disable-admission-plugins=TaintNodesByCondition",
                   "--feature-gates=PodTopologyLabelsAdmission=true")
        wait_until("the API server is ready", self.is_ready)
        common = f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"
        self.spawn("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", f"--flex-volume-plugin-dir={work}/plugins")
        self.spawn("kube-scheduler", *common)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})

    def spawn(self, *command: str) -> None:
        with (self.work / f"{command[0]}.log").open("w") as log:
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def is_ready(self) -> bool:
        try:
            self.request("GET", "/api/v1/namespaces/default")
        except OSError:
            return False
        return True

    def request(self, method: str, path: str, body: Json | None = None) -> Json:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        request = urllib.request.Request(SERVER + path, None if body is None else json.dumps(body).encode(), headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=60) as response:
            return dict(json.load(response))

    def items(self, path: str) -> list[Json]:
        return list(self.request("GET", path)["items"])

    def kubectl(self, *arguments: str) -> str:
        return run("kubectl", f"--kubeconfig={self.config}", f"--cache-dir={self.work}/kubectl", *arguments)

    def helm(self, *arguments: str | Path, stdin: str = "") -> str:
        return run("helm", f"--kubeconfig={self.config}", *arguments, stdin=stdin)
