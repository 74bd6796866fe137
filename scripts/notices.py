#!/usr/bin/env python3
"""Writes the licence notices for a release of keyquake into a directory. They cover everything that
is linked into the static binary: its crates, the Rust standard library and glibc.

    scripts/notices.py DIR
"""
import json
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LICENCE_FILE = re.compile(r"(LICEN[CS]E|COPYING|COPYRIGHT|NOTICE|UNLICENSE)", re.IGNORECASE)
# Licences that do not require a notice in binary distributions.
NO_NOTICE = {"0BSD"}


def output(*words: str) -> str:
    return subprocess.run(words, capture_output=True, text=True, check=True, cwd=ROOT).stdout


def linked_crates() -> set[tuple[str, str]]:
    """Returns the name and version of each crate in the binary, including macro crates."""
    host = re.search(r"^host: (.+)$", output("rustc", "--version", "--verbose"), re.MULTILINE)
    if host is None:
        sys.exit("notices: `rustc --version --verbose` did not print a host triple")
    tree = output("cargo", "tree", "--locked", "--edges", "normal", "--prefix", "none",
                  "--target", host[1], "--format", "{p}")
    lines = (line.split() for line in tree.splitlines() if line)
    return {(words[0], words[1].removeprefix("v")) for words in lines}


def standard_text(licence: str, authors: list[str]) -> str | None:
    """Returns the standard licence text for a crate that was published without one."""
    names = ", ".join(re.sub(r" *<.*?>", "", author) for author in authors)
    if "Apache-2.0" in licence:
        return f"Copyright {names}\n\n" + (ROOT / "LICENSE-APACHE").read_text()
    if "MIT" in licence:
        mit = (ROOT / "LICENSE-MIT").read_text()
        return re.sub(r"^Copyright .*$", f"Copyright (c) {names}", mit, flags=re.MULTILINE)
    return None


def crate_notices() -> str:
    """Returns each distinct licence text, preceded by the crates that it covers."""
    linked = linked_crates()
    covered: defaultdict[str, list[str]] = defaultdict(list)
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version", "1"))
    for package in metadata["packages"]:
        name, version, licence = package["name"], package["version"], package["license"] or ""
        if package["source"] is None or (name, version) not in linked:
            continue
        folder = Path(package["manifest_path"]).parent
        files = sorted(path for path in folder.rglob("*")
                       if path.is_file() and LICENCE_FILE.match(path.name)
                       and path.suffix not in {".rs", ".html", ".json"})
        texts = [file.read_text(errors="replace").strip() for file in files]
        if not texts and licence not in NO_NOTICE:
            text = standard_text(licence, package["authors"])
            if text is None:
                sys.exit(f"notices: {name} {version} has no licence file; add {licence!r} here")
            texts = [text.strip()]
        for text in texts:
            covered[text].append(f"{name} {version} ({licence})")
    parts = ["\n".join(sorted(set(crates))) + f"\n\n{text}\n" for text, crates in covered.items()]
    return f"\n{'=' * 100}\n\n".join(sorted(parts))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = Path(sys.argv[1])
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "crates.txt").write_text(crate_notices())
    toolchain = Path(output("rustc", "--print", "sysroot").strip())
    copies = {
        "rust-library.html": toolchain / "share/doc/rust/COPYRIGHT-library.html",
        "glibc.txt": Path("/usr/share/doc/libc6/copyright"),
        "LGPL-2.1.txt": Path("/usr/share/common-licenses/LGPL-2.1"),
    }
    for name, source in copies.items():
        if not source.exists():
            sys.exit(f"notices: {source} is missing, but a release must include it")
        shutil.copyfile(source, folder / name)


main()
