"""Wraps a root file system in an OCI image archive, which `docker load` also reads.

    oci.py ROOT.tar DOCKERFILE ARCHITECTURE VERSION OUTPUT.tar

The variables, ports, user and commands are those of the Dockerfile's last stage, so that both ways to build the image agree.
"""

import gzip
import hashlib
import io
import json
import os
import sys
import tarfile
import time
from pathlib import Path
from typing import Any

MEDIA_TYPE = "application/vnd.oci.image."


def health_check(text: str) -> dict[str, Any]:
    options, command = text.split("CMD ", 1)
    check: dict[str, Any] = {"Test": ["CMD", *json.loads(command)]}
    for option in options.split():
        name, value = option.removeprefix("--").split("=")
        nanoseconds_per_unit = 1 if name == "retries" else 10**9
        check[name.title().replace("-", "")] = int(value.removesuffix("s")) * nanoseconds_per_unit
    return check


def runtime_config(dockerfile: str) -> dict[str, Any]:
    config: dict[str, Any] = {"Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]}
    last_stage = dockerfile.replace("\\\n", "").rsplit("\nFROM ", 1)[1]
    for line in last_stage.splitlines()[1:]:
        instruction, _, text = line.partition(" ")
        if instruction == "ENV":
            config["Env"] += text.split()
        elif instruction == "EXPOSE":
            config.setdefault("ExposedPorts", {}).update({f"{port}/tcp": {} for port in text.split()})
        elif instruction == "VOLUME":
            config.setdefault("Volumes", {}).update({path: {} for path in text.split()})
        elif instruction == "USER":
            config["User"] = text
        elif instruction == "HEALTHCHECK":
            config["Healthcheck"] = health_check(text)
        elif instruction in ("ENTRYPOINT", "CMD"):
            config[instruction.title()] = json.loads(text)
        elif instruction not in ("", "#", "RUN", "COPY"):
            sys.exit(f"{sys.argv[0]} does not support the Dockerfile's instruction {instruction}")
    return config


def digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def blob_path(descriptor: dict[str, Any]) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def encode(document: object) -> bytes:
    return json.dumps(document, sort_keys=True).encode()


def image_files(root: bytes, config: dict[str, Any], architecture: str, version: str, epoch: int) -> dict[str, bytes]:
    """The contents of the archive, by path."""
    files: dict[str, bytes] = {}

    def add_blob(media_type: str, content: bytes) -> dict[str, Any]:
        descriptor = {"mediaType": MEDIA_TYPE + media_type, "digest": digest(content), "size": len(content)}
        files[blob_path(descriptor)] = content
        return descriptor

    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(epoch))
    platform: dict[str, Any] = {"os": "linux", "architecture": architecture}
    labels = {"org.opencontainers.image.title": "cairn", "org.opencontainers.image.version": version}
    layer = add_blob("layer.v1.tar+gzip", gzip.compress(root, compresslevel=6, mtime=0))
    image = add_blob("config.v1+json", encode({
        **platform,
        "created": created,
        "config": {**config, "Labels": labels},
        "rootfs": {"type": "layers", "diff_ids": [digest(root)]},
        "history": [{"created": created, "created_by": "scripts/package"}],
    }))
    manifest = add_blob("manifest.v1+json", encode(
        {"schemaVersion": 2, "mediaType": MEDIA_TYPE + "manifest.v1+json", "config": image, "layers": [layer]}
    ))
    names = {"org.opencontainers.image.ref.name": version, "io.containerd.image.name": f"docker.io/library/cairn:{version}"}
    manifest.update(platform=platform, annotations=names)
    files["index.json"] = encode({"schemaVersion": 2, "manifests": [manifest]})
    files["oci-layout"] = encode({"imageLayoutVersion": "1.0.0"})
    # Docker's classic image store reads this file instead of index.json.
    files["manifest.json"] = encode([{"Config": blob_path(image), "RepoTags": [f"cairn:{version}"], "Layers": [blob_path(layer)]}])
    return files


def main() -> None:
    root, dockerfile, architecture, version, output = sys.argv[1:]
    epoch = int(os.environ["SOURCE_DATE_EPOCH"])
    files = image_files(Path(root).read_bytes(), runtime_config(Path(dockerfile).read_text()), architecture, version, epoch)
    with tarfile.open(output, "w") as archive:
        for path, content in sorted(files.items()):
            entry = tarfile.TarInfo(path)
            entry.size, entry.mtime = len(content), epoch
            archive.addfile(entry, io.BytesIO(content))


if __name__ == "__main__":
    main()
