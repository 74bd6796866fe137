"""Implements peers.sh: generates histories, runs the checkers, and updates the page."""

import gzip
import json
import math
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

PAGE = Path("checker/elle-rs/BENCHMARKS.md")
EXAMPLES = Path("target/release/examples")
DRAWN = Path("target/peers")
CERTIFICATE = DRAWN / "certificate"
CORPORA = Path(os.environ.get("KEYQUAKE_CORPORA", "../shared/corpora"))
OURS = "keyquake"
PROGRAM = "target/release/keyquake"
NAMES = ["PORCUPINE", "PORCUPINE_RUST", "PORCUPINE_RS", "KNOSSOS", "ELLE", "ADYA"]
SHOWN = {"PORCUPINE": "Porcupine", "PORCUPINE_RUST": "porcupine-rust",
         "PORCUPINE_RS": "porcupine-rs", "KNOSSOS": "Knossos", "ELLE": "Elle", "ADYA": "adya"}
PEERS = {SHOWN[name]: os.environ[name].split() for name in NAMES if os.environ.get(name)}
# No operation succeeded in these Knossos histories, so keyquake reports them as inconclusive.
WITHOUT_RESPONSES = ["mongodb-v0-ack-rollback-10.edn", "mongodb-v0-ack-rollback-9.edn"]
MEASURER_MB = 16  # the peak RSS reported for a child is at least that of its parent


Expected = Mapping[Path, str]  # the verdict that each history must get
Group = tuple[str, str, Expected]  # a model, a level, the histories


def command_of(tool: str, model: str, level: str, files: Sequence[Path]) -> list[str]:
    if tool in PEERS:
        return [*PEERS[tool], model, level, *map(str, files)]
    options = [] if level == "linearizable" else ["--level", level]
    if model == "multi-register":
        # Knossos' only history of this model starts at 0.
        options += ["--initial", "0"]
    return [PROGRAM, "check", "--json", "--model", model, *options, *map(str, files)]


def verdicts_of(tool: str, output: str, files: Sequence[Path]) -> dict[str, str]:
    """Parses the verdicts. For each file, keyquake prints a JSON document and a peer one line."""
    if tool in PEERS:
        lines = [line.split() for line in output.splitlines()]
        return {fields[0]: fields[1] for fields in lines if len(fields) > 1}
    verdicts = {}
    for file in files:
        try:
            document, end = json.JSONDecoder().raw_decode(output)
        except json.JSONDecodeError:
            break
        verdicts[str(file)] = document["verdict"].replace("inconclusive", "undecided")
        output = output[end:].lstrip()
    return verdicts


class Run:
    """One execution of a checker, with its verdicts, time and memory."""

    def __init__(self, tool: str, model: str, level: str, files: Sequence[Path], limit: float,
                 options: Sequence[str] = (), env: Mapping[str, str] | None = None) -> None:
        command = [*command_of(tool, model, level, files), *options]
        with tempfile.TemporaryFile() as out:
            began = time.monotonic()
            child = subprocess.Popen(command, stdout=out, stderr=subprocess.DEVNULL,
                                     env={**os.environ, **(env or {})}, start_new_session=True)
            signal.signal(signal.SIGALRM, lambda *_: os.killpg(child.pid, signal.SIGKILL))
            signal.setitimer(signal.ITIMER_REAL, limit)
            _, status, usage = os.wait4(child.pid, 0)
            signal.setitimer(signal.ITIMER_REAL, 0)
            child.returncode = status
            self.wall = time.monotonic() - began
            out.seek(0)
            self.verdicts = verdicts_of(tool, out.read().decode(), files)
        self.cpu: float = usage.ru_utime + usage.ru_stime
        self.mb: float = usage.ru_maxrss / 1024
        self.answered = os.WIFEXITED(status)


@contextmanager
def pinned() -> Iterator[None]:
    """Restricts this process, and so the checkers that it starts, to one core."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def measure(tools: Sequence[str], model: str, level: str, files: Sequence[Path],
            limit: float = 240) -> dict[str, list[Run]]:
    """Runs the available checkers in turn, up to nine times each. Slow ones run less often."""
    runs: dict[str, list[Run]] = {tool: [] for tool in tools if tool == OURS or tool in PEERS}
    for _ in range(9):
        for tool, done in runs.items():
            spent = sum(run.wall for run in done)
            if done and (spent > 12 or not done[-1].answered or (len(done) >= 5 and spent > 2)):
                continue
            done.append(Run(tool, model, level, files, limit))
    return runs


def is_certified(model: str, level: str, file: Path) -> bool:
    """Returns whether `keyquake verify` accepts the certificate that `keyquake check` writes."""
    CERTIFICATE.unlink(missing_ok=True)
    Run(OURS, model, level, [file], 150, ["--certificate", str(CERTIFICATE)])
    verify = [PROGRAM, "verify", str(CERTIFICATE), str(file)]
    return subprocess.run(verify, capture_output=True).returncode == 0


def middle(runs: Sequence[Run], what: Callable[[Run], float]) -> float:
    return statistics.median(map(what, runs))


def wall_of(run: Run) -> float:
    return run.wall


def cpu_of(run: Run) -> float:
    return run.cpu


def mb_of(run: Run) -> float:
    return run.mb


def short(number: float) -> str:
    return f"{number:.4f}" if number < 0.1 else f"{number:.3f}" if number < 10 else f"{number:,.1f}"


def machine() -> str:
    """Describes the host's hardware."""
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return f"{os.cpu_count()} cores ({models[0] if models else 'unknown'}), {memory:.0f} GB"


def megabytes(number: float) -> str:
    return f"< {MEASURER_MB}" if number < MEASURER_MB else f"{number:,.0f}"


def score(run: Run, expected: Expected) -> str:
    """Summarizes how many verdicts match the expected ones."""
    right = sum(run.verdicts.get(str(file)) == verdict for file, verdict in expected.items())
    wrong = sum(run.verdicts.get(str(file), "undecided") not in (verdict, "undecided")
                for file, verdict in expected.items())
    if not run.answered:
        until_then = f" ({right} of {len(expected)} correct until then)" if right else ""
        return f"no result in {run.wall:.0f} s{until_then}"
    if len(expected) == 1:
        (file, verdict), = expected.items()
        told = run.verdicts.get(str(file), "undecided")
        return told if told in (verdict, "undecided") else f"{told}, WRONG"
    if right == len(expected):
        return f"all {right} correct"
    return f"{right} of {len(expected)} correct" + (f", {wrong} WRONG" if wrong else "")


class Section:
    """A section of the page. Each measurement appends lines to it."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.failed = False

    def add(self, *lines: str) -> None:
        for line in lines:
            print(line, flush=True)
            self.lines.append(line)

    def head(self) -> None:
        self.add(f"On {machine()}:", "",
                 "| workload | verdict | wall s | peak MB | others: relative time, memory |",
                 "|---|---|---|---|---|")

    def rows(self, work: str, tools: Sequence[str], model: str, level: str, expected: Expected,
             limit: float = 240, times: int = 1) -> dict[str, list[Run]]:
        """Compares the first tool with the others. Each process repeats the work `times` times."""
        runs = measure(tools, model, level, list(expected) * times, limit)
        ours = runs[tools[0]]
        told = score(ours[0], expected)
        self.failed |= told not in (f"all {len(expected)} correct", *expected.values())
        others = [beside(tool, done, ours, expected) for tool, done in runs.items()
                  if tool in PEERS]
        self.add(f"| {work} | {told} | {short(middle(ours, wall_of))} | "
                 f"{megabytes(middle(ours, mb_of))} | {'; '.join(others) or '–'} |")
        return runs

    def goal(self, text: str, runs: Mapping[str, Sequence[Run]], tool: str, wall: float,
             memory: float = 0) -> None:
        """Checks that `tool` needs at least these multiples of keyquake's time and memory."""
        if tool not in runs:
            return
        ours = next(iter(runs.values()))
        times = middle(runs[tool], wall_of) / middle(ours, wall_of)
        room = middle(runs[tool], mb_of) / max(middle(ours, mb_of), MEASURER_MB)
        goal = f"{wall}× the time" + (f" and {memory}× the memory" if memory else "")
        self.require(f"{text}: {tool} needs {times:.1f}× the time and {room:.1f}× the memory; "
                     f"the goal is {goal}", times >= wall and room >= memory)

    def require(self, text: str, met: bool) -> None:
        """Reports a goal on the terminal. The page has only the measurements."""
        print(f"{'met' if met else 'NOT MET'}: {text}", flush=True)


def beside(tool: str, done: Sequence[Run], ours: Sequence[Run], expected: Expected) -> str:
    """Formats a checker's time and memory relative to keyquake, and its verdict if it differs."""
    told = score(done[0], expected)
    if not done[0].answered:
        return f"{tool}: {told}"
    wall = middle(done, wall_of) / middle(ours, wall_of)
    room = max(middle(done, mb_of), MEASURER_MB) / max(middle(ours, mb_of), MEASURER_MB)
    verdict = "" if told == score(ours[0], expected) else f" ({told})"
    return f"{tool} {wall:.1f}×, {room:.1f}×{verdict}"


def corpus(name: str) -> Path:
    """Returns the path of a public history, decompressed because some checkers cannot read gzip."""
    path = CORPORA / name
    if path.suffix != ".gz":
        return path
    plain = DRAWN / path.name.removesuffix(".gz")
    if not plain.exists():
        with gzip.open(path) as source, open(f"{plain}.part", "wb") as target:
            shutil.copyfileobj(source, target)
        os.rename(f"{plain}.part", plain)
    return plain


def drawn(name: str, program: str, *words: str) -> Path:
    """Generates a history unless it is cached. The `transactions` example writes its own file."""
    path = DRAWN / name
    if not path.exists():
        part = f"{path}.part"
        if program == "transactions":
            at = words.index("FILE")
            command = [*words[:at], part, *words[at + 1:]]
            subprocess.run([EXAMPLES / program, *command], check=True)
        else:
            with open(part, "wb") as out:
                subprocess.run([EXAMPLES / program, *words], check=True, stdout=out)
        os.rename(part, path)
    return path


def operations(number: int) -> Path:
    return drawn(f"operations-{number}.edn", "operations", "--operations", str(number),
                 "--clients", "64", "--keys", "8", "--pending", "0.2")


def transactions(model: str, store: str, number: int) -> Path:
    return drawn(f"{model}-{store}-{number}.edn", "transactions", "write", model, store,
                 str(number), "10", "FILE")


def groups() -> Iterator[tuple[str, Group]]:
    """Yields the groups of public histories, with their names."""
    expected = json.loads((CORPORA / "porcupine/expected.json").read_text())
    word = {True: "valid", False: "violated"}
    for name, folder, model in [("Porcupine's etcd logs", "jepsen/", "cas-register"),
                                ("Porcupine's kv", "kv/", "kv-map")]:
        files = {CORPORA / "porcupine" / file: word[good]
                 for file, good in expected.items() if file.startswith(folder)}
        yield name, (model, "linearizable", files)
    for model in ["cas-register", "multi-register", "mutex"]:
        for folder, verdict in [("good", "valid"), ("bad", "violated")]:
            files = {file: verdict
                     for file in sorted((CORPORA / "knossos" / model / folder).glob("*.edn"))
                     if file.name not in WITHOUT_RESPONSES}
            if files:
                yield f"Knossos' {model}, {folder}", (model, "linearizable", files)
    lists = {
        "strict-serializable": {
            "huge-scc.edn": "violated", "paper-example.edn": "violated",
            "la-info1pct-10000-c20.edn.gz": "valid", "la-perfect-10000-c10.edn.gz": "valid",
            "la-perfect-100000-c10.edn.gz": "valid", "la-si-10000-c10.edn.gz": "violated",
            "la-si-100000-c10.edn.gz": "violated", "la-ssi-10000-c10.edn.gz": "valid"},
        "serializable": {
            "la-si-10000-c10.edn.gz": "violated", "la-si-100000-c10.edn.gz": "violated",
            "la-perfect-100000-c10.edn.gz": "valid"},
        "snapshot-isolation": {
            "la-si-10000-c10.edn.gz": "valid", "la-si-100000-c10.edn.gz": "valid",
            "la-perfect-10000-c10.edn.gz": "valid"}}
    for level, verdicts in lists.items():
        files = {corpus(f"elle/{name}"): verdict for name, verdict in verdicts.items()}
        yield f"Elle's list-append, {level}", ("list-append", level, files)
    files = {corpus("elle/rw-perfect-10000-c10.edn.gz"): "valid"}
    yield "Elle's rw-register, strict-serializable", ("rw-register", "strict-serializable", files)


LINEARIZABILITY = ["Porcupine", "porcupine-rust", "porcupine-rs", "Knossos"]


def part_corpora(section: Section) -> None:
    section.add("| histories | count | keyquake | certificates rejected by its verifier "
                "| others |", "|---|---|---|---|---|")
    for name, (model, level, expected) in groups():
        ours = Run(OURS, model, level, list(expected), 150)
        told = score(ours, expected)
        section.failed |= told not in (f"all {len(expected)} correct", *expected.values())
        refused = sum(not is_certified(model, level, file) for file in expected)
        section.failed |= refused > 0
        others = []
        for tool in PEERS:
            single = level == "linearizable"
            fits = tool in LINEARIZABILITY if single else tool in ("Elle", "adya")
            fits &= tool == "Knossos" or not name.startswith("Knossos")
            fits &= tool != "Knossos" or model != "kv-map"
            if not fits:
                continue
            limit = 20 if single else 60
            run = Run(tool, model, level, list(expected), limit)
            others.append(f"{tool}: {score(run, expected)}")
        section.add(f"| {name} | {len(expected)} | {told} | {refused} of {len(expected)} | "
                    f"{'; '.join(others)} |")


def part_single(section: Section) -> None:
    ports = ["porcupine-rust", "porcupine-rs"]
    section.head()
    by_name = dict(groups())
    model, level, logs = by_name["Porcupine's etcd logs"]
    with pinned():
        etcd = section.rows(f"{len(logs)} etcd logs, one core", [OURS, "Porcupine", *ports],
                            model, level, logs)
    model, level, kv = by_name["Porcupine's kv"]
    maps = {}
    for file, verdict in kv.items():
        if "c50" in file.name:
            # Repeat the check, because process startup takes longer than checking such a short
            # history.
            maps[file.name] = section.rows(f"kv {file.stem}, 20 times", [OURS, "Porcupine", *ports],
                                           model, level, {file: verdict}, limit=20, times=20)
        elif "c01" not in file.name:
            section.rows(f"kv {file.stem}", [OURS, "Porcupine", *ports], model, level,
                         {file: verdict}, limit=20)
    for name in by_name:
        if name.startswith("Knossos"):
            section.rows(name, [OURS, "Knossos"], *by_name[name])
    path = operations(1_000_000)
    million = section.rows("1,000,000 operations on 8 registers, 64 clients, 20% indeterminate",
                           [OURS],
                           "register", "linearizable", {path: "valid"})
    section.goal("etcd logs", etcd, "Porcupine", 30)
    for port in ports:
        section.goal("etcd logs", etcd, port, 2)
    for name in ["c50-ok.txt", "c50-bad.txt"]:
        section.goal(f"kv {name}, 20 times", maps[name], "Porcupine", 10)
        for port in ports:
            section.goal(f"kv {name}, 20 times", maps[name], port, 2)
    wall, mb = middle(million[OURS], wall_of), middle(million[OURS], mb_of)
    section.require(f"1,000,000 operations take {wall:.2f} s and {mb:.0f} MB, "
                    "expected under 2 s and 1,000 MB", wall < 2 and mb < 1000)


def part_transactions(section: Section) -> None:
    all_three = [OURS, "Elle", "adya"]
    strict = "strict-serializable"
    section.head()
    lists = "list-append"
    for words, file, verdict in [("10,000", "la-perfect-10000-c10.edn.gz", "valid"),
                                 ("100,000", "la-perfect-100000-c10.edn.gz", "valid"),
                                 ("huge strongly connected component", "huge-scc.edn", "violated")]:
        section.rows(f"list-append, {words}, strict serializable", all_three, lists, strict,
                     {corpus(f"elle/{file}"): verdict})
    long = drawn("list-append-long.edn", "transactions", "write", lists, "strict", "100000", "30",
                 "FILE", "256")
    section.rows("list-append, 100,000 by 30 clients, lists of 256, strict serializable", all_three,
                 lists, strict, {long: "valid"})
    goals = []
    for words, model, store, level, verdict in [
            ("list-append, 1,000,000, strict serializable", lists, "strict", strict, "valid"),
            ("list-append, 1,000,000, serializable", lists, "strict", "serializable", "valid"),
            ("list-append under snapshot isolation, 1,000,000, strict serializable", lists,
             "snapshot",
             strict, "violated"),
            ("rw-register, 1,000,000, strict serializable", "rw-register", "strict", strict,
             "valid")]:
        path = transactions(model, store, 1_000_000)
        goals.append((words, section.rows(words, all_three, model, level, {path: verdict})))
    path = transactions(lists, "strict", 10_000_000)
    most = section.rows("list-append, 10,000,000, strict serializable", [OURS], lists, strict,
                        {path: "valid"})
    for words, runs in goals:
        section.goal(words, runs, "Elle", 20, 10)
        section.goal(words, runs, "adya", 5, 4)
    mb = middle(most[OURS], mb_of)
    section.require(f"10,000,000 transactions take {mb:,.0f} MB, expected under 4,096 MB",
                    mb < 4096)


def part_fit(section: Section) -> None:
    sizes = [10**4, 10**5, 10**6, 10**7]
    section.add(f"On {machine()}:", "",
                f"| workload | {' | '.join(f'{n:,}' for n in sizes)} | time grows as |",
                "|" + "---|" * (len(sizes) + 2))
    kinds: list[tuple[str, str, str, Callable[[int], Path]]] = [
        ("operations on registers", "register", "linearizable", operations),
        ("list-append transactions", "list-append", "strict-serializable",
         lambda n: transactions("list-append", "strict", n)),
        ("rw-register transactions", "rw-register", "strict-serializable",
         lambda n: transactions("rw-register", "strict", n))]
    for work, model, level, path in kinds:
        shown, cells = [], []
        for n in sizes:
            runs = measure([OURS], model, level, [path(n)])[OURS]
            section.failed |= set(runs[0].verdicts.values()) != {"valid"}
            cpu = middle(runs, cpu_of)
            shown.append((n, cpu))
            cells.append(f"{short(cpu)} s, {megabytes(middle(runs, mb_of))} MB")
        # The slope of log time over log n, by least squares over the three longest measurements.
        points = [(math.log(n), math.log(cpu)) for n, cpu in shown[1:]]
        x, y = (statistics.mean(point[axis] for point in points) for axis in (0, 1))
        slope = sum((a - x) * (b - y) for a, b in points) / sum((a - x) ** 2 for a, _ in points)
        section.add(f"| {work} | {' | '.join(cells)} | n^{slope:.2f} |")


def part_same(section: Section) -> None:
    chosen = []
    for _, (model, level, expected) in groups():
        for verdict in ("valid", "violated"):
            files = [file for file, word in expected.items() if word == verdict]
            if files:
                chosen.append((max(files, key=lambda file: file.stat().st_size), model, level))
    chosen.append((operations(1_000_000), "register", "linearizable"))
    differing, sizes = [], []
    for file, model, level in chosen:
        seen = set()
        for threads in ["1", "2", "7", "7"]:
            CERTIFICATE.unlink(missing_ok=True)
            run = Run(OURS, model, level, [file], 150, ["--certificate", str(CERTIFICATE)],
                      {"RAYON_NUM_THREADS": threads})
            text = CERTIFICATE.read_bytes() if CERTIFICATE.exists() else b""
            seen.add((tuple(run.verdicts.items()), text))
        sizes.append(max(len(text) for _, text in seen))
        differing += [file.name] if len(seen) != 1 else []
    section.failed |= bool(differing)
    section.add(f"{len(chosen) - len(differing)} of {len(chosen)} histories, with certificates of "
                f"{min(sizes):,} to {max(sizes):,} bytes."
                + (f" **These differ:** {', '.join(differing)}." if differing else ""))
    CERTIFICATE.unlink(missing_ok=True)


def part_exhaustive(section: Section) -> None:
    section.add("| test | histories | valid | undecided | disagreements |",
                "|---|---|---|---|---|")
    told = (r"^(?:test .*\.\.\. )?([\w :,-]+): (\d+) of (\d+) (?:valid|linearizable)"
            r"(?:, (\d+) undecided)?")
    for test in ["linear", "levels"]:
        modules = [path.stem for path in Path("checker/elle-rs/tests/suite").iterdir()]
        skipped = [f"--skip={module}::" for module in modules if module != test]
        done = subprocess.run(["cargo", "test", "--release", "-p", "elle-rs", "--test", "suite",
                               "--", "--nocapture", "random", "registers", "appends", "exact",
                               *skipped],
                              env={"KEYQUAKE_ROUNDS": "100000", **os.environ},
                              capture_output=True, text=True)
        section.failed |= done.returncode != 0
        counts: dict[str, list[int]] = {}
        for name, good, rounds, rest in re.findall(told, done.stdout, re.M):
            # Use one row per model for the isolation levels, and a single row for linearizability.
            row = f"{test}: {name.split(',')[0]}" if test == "levels" else test
            found = (int(rounds), int(good), int(rest or 0))
            counts[row] = [sum(pair) for pair in zip(counts.get(row, [0, 0, 0]), found)]
        for row, numbers in counts.items():
            section.add(f"| {row} | " + " | ".join(f"{number:,}" for number in numbers) + " | 0 |")
        if done.returncode != 0:
            print(done.stderr, file=sys.stderr)
            section.add(f"| {test} | | | | **failed** |")


def write(part: str, section: Section) -> None:
    """Replaces the part's section of the page."""
    begin, end = f"<!-- {part}: written by scripts/measure/peers.sh -->", f"<!-- end of {part} -->"
    page = PAGE.read_text()
    before, rest = page.split(begin)
    _, after = rest.split(end)
    PAGE.write_text(before + begin + "\n\n" + "\n".join(section.lines) + "\n\n" + end + after)


def main() -> None:
    parts = sys.argv[1:] or ["corpora", "single", "transactions", "fit", "same"]
    unknown = [part for part in parts if f"part_{part}" not in globals()]
    if unknown:
        sys.exit(f"unknown part: {' '.join(unknown)}")
    if not (CORPORA / "MANIFEST.md").exists():
        sys.exit(f"public histories not found in {CORPORA}; set KEYQUAKE_CORPORA")
    for name in NAMES:
        if SHOWN[name] not in PEERS:
            print(f"skipping {SHOWN[name]}: {name} is not set")
    DRAWN.mkdir(parents=True, exist_ok=True)
    failed = []
    for part in parts:
        print(f"\n{part}", flush=True)
        section = Section()
        began = time.monotonic()
        globals()[f"part_{part}"](section)
        print(f"({time.monotonic() - began:.0f} s)")
        write(part, section)
        if section.failed:
            failed.append(part)
    sys.exit(f"keyquake gave a wrong verdict in: {' '.join(failed)}" if failed else 0)


main()
