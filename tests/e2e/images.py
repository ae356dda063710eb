"""Builds the suite's container images from programs on this host, so that no registry is needed.

  images.py DIRECTORY SLUICE_IMAGE WHEEL

Writes pause.tar, busybox.tar and tools.tar, and extracts the `sluice` binary from the image under test.
"""

import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tempfile
import zipfile
from pathlib import Path

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
# The name in the examples. With a version, the kubelet uses the loaded image instead of pulling it.
BUSYBOX = "docker.io/library/busybox:1.37"
# BusyBox, Python with the wheel under test, and the binary under test.
TOOLS = "localhost/tools:1"


def extract_binary(image: Path, destination: Path) -> None:
    """Copies /sluice out of an OCI archive, as the README's `docker cp` does."""
    with tarfile.open(image) as archive:

        def read(name: str) -> bytes:
            member = archive.extractfile(name)
            assert member is not None
            return member.read()

        def blob(descriptor: dict[str, str]) -> bytes:
            return read("blobs/" + descriptor["digest"].replace(":", "/"))

        document = json.loads(read("index.json"))
        while "manifests" in document:
            variants = document["manifests"]
            native = [it for it in variants if it.get("platform", {}).get("architecture") in (None, ARCHITECTURE)]
            document = json.loads(blob(native[0]))
        with tarfile.open(fileobj=io.BytesIO(blob(document["layers"][0]))) as layer:
            binary = layer.extractfile("sluice")
            assert binary is not None
            destination.write_bytes(binary.read())
    destination.chmod(0o755)


def copy(root: Path, source: Path, path: Path | None = None) -> None:
    """Copies a program or library into a root file system, with the shared libraries that it needs."""
    linked = subprocess.run(["ldd", source], capture_output=True, text=True, check=False).stdout
    libraries = [Path(name) for name in re.findall(r"(/\S+) \(0x", linked)]
    for file, inside in [(source, path or source), *zip(libraries, libraries, strict=True)]:
        target = root / inside.relative_to("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if not target.exists():
            shutil.copy(file, target)


def add_busybox(root: Path) -> None:
    busybox = shutil.which("busybox") or sys.exit("failed to build the test images: install busybox")
    copy(root, Path(busybox), Path("/bin/busybox"))
    for applet in set(subprocess.check_output([busybox, "--list"], text=True).split()) - {"busybox"}:
        (root / "bin" / applet).symlink_to("busybox")


def add_python(root: Path, wheel: Path) -> None:
    interpreter = Path(sys.executable).resolve()
    library = Path(sysconfig.get_path("stdlib")).resolve()
    unused = shutil.ignore_patterns("site-packages", "test", "idlelib", "ensurepip", "config-*", "*.opt-?.pyc")
    shutil.copytree(library, root / library.relative_to("/"), ignore=unused)
    copy(root, interpreter)
    (root / "bin/python").symlink_to(interpreter)
    for extension in library.glob("lib-dynload/*.so"):
        copy(root, extension)
    with tempfile.TemporaryDirectory() as unpacked, zipfile.ZipFile(wheel) as archive:
        archive.extractall(unpacked)
        for file in Path(unpacked).rglob("*.so"):
            copy(root, file, "/site" / file.relative_to(unpacked))
        archive.extractall(root / "site")


def pack(root: Path, name: str, destination: Path, entrypoint: tuple[str, ...] = ()) -> None:
    """Writes a single-layer image in the format of `docker save`."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        for entry in root.iterdir():
            archive.add(entry, entry.name)
    environment = ["PATH=/bin", "PYTHONPATH=/site", f"LD_LIBRARY_PATH={Path(sys.base_prefix).resolve()}/lib"]
    config = {
        "architecture": ARCHITECTURE,
        "os": "linux",
        "config": {"Entrypoint": entrypoint, "Env": environment},
        "rootfs": {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer.getvalue()).hexdigest()]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
    files = {
        "layer.tar": layer.getvalue(),
        "config.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
    }
    with tarfile.open(destination, "w") as archive:
        for path, content in files.items():
            member = tarfile.TarInfo(path)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))


def main(directory: Path, image: Path, wheel: Path) -> None:
    extract_binary(image, directory / "sluice")
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary)
        add_busybox(root)
        pack(root, "localhost/pause:1", directory / "pause.tar", ("/bin/sleep", "2147483647"))
        pack(root, BUSYBOX, directory / "busybox.tar")
        copy(root, directory / "sluice", Path("/bin/sluice"))
        add_python(root, wheel)
        pack(root, TOOLS, directory / "tools.tar")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
