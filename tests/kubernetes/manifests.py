"""Reads the manifests, and checks what needs no pod."""

from __future__ import annotations

import re
import shutil
import subprocess

import kubernetes_validate
import yaml
from cluster import Report
from kubelet import ROOT, Manifest, mebibytes

MANIFESTS = ROOT / "dist/kubernetes"
CHART = ROOT / "dist/helm/raftcached"
# The memory that docs/guarantees.md allows for clients that send or read slowly.
CLIENTS_MIB = 256
REPORT = Report()


def load(name: str, variants: str = "") -> list[Manifest]:
    """The objects of a manifest, with `variants` turned on as by the `sed` in its comment."""
    text = (MANIFESTS / name).read_text()
    for variant in variants.split():
        text = text.replace(f"#{variant} ", "")
        if variant == "certificates":
            text = re.sub(".*INSECURE_PEERS.*\n", "", text)
    return [each for each in yaml.safe_load_all(text) if each]


def check_chart() -> None:
    """The chart must give what the manifests contain."""
    if not shutil.which("helm"):
        REPORT.skip("chart", "helm is not installed")
        return
    command = ["helm", "lint", "--strict", str(CHART)]
    lint = subprocess.run(command, check=False, capture_output=True, text=True)
    REPORT.check("chart: helm lint", lint.returncode == 0, lint.stdout.splitlines()[-1:])
    for variants, values in (
        ("", "memory=512"),
        ("disks", "disk=4Gi"),
        ("disks certificates", "disk=4Gi,certificates=true"),
    ):
        command = ["helm", "template", "raftcached", str(CHART), "--set", values]
        text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        expected = load("raftcached.yaml", variants) + load("agents.yaml", variants)
        found = [each for each in yaml.safe_load_all(text) if each]
        different = differences("", by_name(expected), by_name(found))
        REPORT.check(f"chart: {values} is as the manifests", not different, different or "equal")
    command = ["helm", "template", "raftcached", str(CHART), "--set", "shards=3"]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    found = [each for each in yaml.safe_load_all(text) if each]
    sets = [each["metadata"]["name"] for each in found if each["kind"] == "StatefulSet"]
    REPORT.check("chart: shards=3 has three sets of nodes", len(set(sets)) == len(sets) == 3, sets)
    check_admission(found)
    check_redis()


def check_redis() -> None:
    """The port for Redis clients must be open wherever the one for memcached clients is."""
    command = ["helm", "template", "raftcached", str(CHART), "--set", "redis=true"]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    for memcached, redis in (
        ('RAFTCACHED_LISTEN, value: "*"', 'RAFTCACHED_REDIS_LISTEN, value: "*:6379"'),
        ("memcached, containerPort: 11211", "redis, containerPort: 6379"),
        ("port: 11211, targetPort: memcached", "port: 6379, targetPort: redis"),
        ("{port: memcached}", "{port: redis}"),
    ):
        counts = text.count(memcached), text.count(redis)
        REPORT.check(f"chart: redis=true has {redis}", 0 < counts[0] == counts[1], counts)
    check_admission([each for each in yaml.safe_load_all(text) if each])


def by_name(value: object) -> object:
    """Lists whose order has no meaning become dictionaries."""
    if isinstance(value, dict):
        return {key: by_name(each) for key, each in value.items()}
    if isinstance(value, list):
        return {name_of(each): by_name(each) for each in value}
    return value


def name_of(value: object) -> str:
    if isinstance(value, dict) and "kind" in value:
        return f"{value['kind']} {value['metadata']['name']}"
    return str(value.get("name", value)) if isinstance(value, dict) else str(value)


def differences(path: str, expected: object, found: object) -> list[str]:
    if isinstance(expected, dict) and isinstance(found, dict):
        keys = sorted(expected.keys() | found.keys())
        parts = (differences(f"{path}/{key}", expected.get(key), found.get(key)) for key in keys)
        return [each for part in parts for each in part]
    return [] if expected == found else [f"{path}: {found} instead of {expected}"]


def check_schemas() -> None:
    """Each variant must fit the oldest Kubernetes that it supports, and the nodes the latest."""
    oldest = ("raftcached", "1.25"), ("agents", "1.25"), ("application", "1.29")
    for name, version in (*oldest, ("raftcached", kubernetes_validate.utils.latest_version())):
        for variants in ("", "disks certificates"):
            wrong = []
            for each in load(f"{name}.yaml", variants):
                try:
                    kubernetes_validate.validate(each, version, strict=True)
                except kubernetes_validate.ValidationError as error:
                    wrong.append(f"{each['kind']} {list(error.path)}: {error.message}")
            claim = f"schema of {version}: {name}.yaml {variants}".strip()
            REPORT.check(claim, not wrong, wrong or "fits")


def check_memory() -> None:
    """A pod must have room for what docs/guarantees.md says that a node needs."""
    for container in (
        each["spec"]["template"]["spec"]["containers"][0]
        for each in load("raftcached.yaml")
        if each["kind"] == "StatefulSet"
    ):
        environment = {each["name"]: each.get("value") for each in container["env"]}
        needed = 2 * int(environment["RAFTCACHED_MEMORY_LIMIT"]) + CLIENTS_MIB
        limit = mebibytes(container["resources"]["limits"]["memory"])
        found = f"{limit} MiB, a node needs {needed} MiB"
        REPORT.check("memory: the limit is above what a node needs", limit > needed, found)


def check_policy() -> None:
    """The network policy must let nodes and agents reach the port for peers."""
    check_admission(load("raftcached.yaml") + load("agents.yaml") + load("application.yaml"))


def check_admission(manifests: list[Manifest]) -> None:
    """Each network policy must admit the pods of all workloads."""
    for policy in (each for each in manifests if each["kind"] == "NetworkPolicy"):
        admitted = [
            source["podSelector"]["matchLabels"].items()
            for rule in policy["spec"]["ingress"]
            if {"port": "peers"} in rule["ports"]
            for source in rule["from"]
        ]
        for each in (each for each in manifests if "template" in each["spec"]):
            labels = each["spec"]["template"]["metadata"]["labels"]
            admits = any(selector <= labels.items() for selector in admitted)
            REPORT.check(f"policy: {name_of(policy)} admits {name_of(each)}", admits, labels)
