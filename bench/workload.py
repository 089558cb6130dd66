#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""User-shaped workload for any mounted directory.  Python 3 standard library + fio.

  workload.py --dir MOUNT --json out.json
              [--phases seq,randread,randwrite,small,append,tree,git,sqlite,large]
              [--scale 0.25] [--label NAME]
              [--drop-cmd 'sync; echo 3 > /proc/sys/vm/drop_caches']
              [--remount-cmd 'umount M; mount M']       run before every cold read
              [--tree DIR]                              real tree to copy (/usr/include)

Every figure is printed as it is measured and the JSON file is rewritten after
every phase.  A phase that runs past its limit is killed; the figures it had
already produced are kept and the rest read "timed out".
MB = 10^6 bytes.  ops/s and files/s count completed calls over wall-clock time.
"""
import argparse, json, math, mmap, os, select, signal
import subprocess, sys, tempfile, time, traceback
from collections.abc import Callable, Iterable
from typing import Any

from fsops import MIB, create, each, gather, read_file, run, seconds, sqlite_transactions, synced_log, together, write_file

A = argparse.Namespace()
OUT = -1  # pipe to the parent inside a phase


# ----------------------------------------------------------------- helpers
def emit(name: str, value: float, unit: str, **extra: object) -> None:
    rec = {"name": name, "value": value, "unit": unit}
    rec.update(extra)
    os.write(OUT, (json.dumps(rec) + "\n").encode())


def pct(sorted_values: list[float], p: int) -> float:
    k = min(len(sorted_values) - 1, max(0, math.ceil(p / 100 * len(sorted_values)) - 1))
    return sorted_values[k]


def make_cold() -> None:
    """Forget what client, kernel and (same machine) servers hold in memory."""
    if A.remount_cmd:
        run(A.remount_cmd)
    if A.drop_cmd:
        run(A.drop_cmd)


def timed(cmd: str | list[str], env: dict[str, str] | None = None) -> float:
    return seconds(run, cmd, env)


def n(x: int, low: int = 1) -> int:
    return max(low, int(round(x * A.scale)))


def work(*p: str) -> str:
    return os.path.join(A.work, *p)


def bigfile() -> tuple[str, int]:
    """The big file: made here when the seq phase did not leave one."""
    path, size = work("big"), n(1024) * MIB
    if not os.path.exists(path) or os.path.getsize(path) != size:
        write_file(path, size // MIB)
    return path, size


# ------------------------------------------------------------------ phases
def ph_seq() -> None:
    path, size = work("big"), n(1024) * MIB
    t = time.perf_counter()
    fs = write_file(path, size // MIB)
    t = time.perf_counter() - t
    emit("seq_write", size / 1e6 / t, "MB/s", fsync_s=round(fs, 3))
    make_cold()
    emit("seq_read_cold", size / 1e6 / seconds(read_file, path, size // MIB), "MB/s")
    emit("seq_read_warm", size / 1e6 / seconds(read_file, path, size // MIB), "MB/s")


def can_direct(path: str) -> bool:
    try:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
    except OSError:
        return False
    try:
        return os.preadv(fd, [mmap.mmap(-1, 4096)], 0) == 4096
    except OSError:
        return False
    finally:
        os.close(fd)


def fio(path: str, size: int, *args: str) -> tuple[dict[str, Any], float]:
    cmd = ["fio", "--name=j", "--filename=" + path, f"--size={size}", "--bs=4k",
           "--ioengine=psync", "--thread", "--norandommap", "--fallocate=none",
           "--allow_file_create=0", "--group_reporting", "--output-format=json", *args]
    with tempfile.TemporaryDirectory() as d:      # fio leaves state files in its cwd
        t = time.perf_counter()
        p = subprocess.run(cmd, stdout=subprocess.PIPE, stderr=subprocess.PIPE, cwd=d)
        t = time.perf_counter() - t
    text = p.stdout.decode(errors="replace")
    if p.returncode:
        raise RuntimeError("fio: " + (p.stderr.decode(errors="replace") + text)[-400:])
    return json.loads(text[text.index("{"):])["jobs"][0], t


def us(job: dict[str, Any], kind: str, p: int) -> float | None:
    v = job[kind]["clat_ns" if kind != "sync" else "lat_ns"].get("percentile", {})
    v = v.get(f"{p}.000000")
    return None if v is None else round(v / 1000, 1)


def ph_randread() -> None:
    path, size = bigfile()
    make_cold()
    direct = can_direct(path)
    secs = n(8, 2)
    for name, jobs, seed in (("randread_qd1", 1, 11), ("randread_16", 16, 12)):
        j, _ = fio(path, size, "--rw=randread", f"--direct={int(direct)}", f"--numjobs={jobs}",
                   f"--runtime={secs}", "--time_based", f"--randseed={seed}")
        emit(name, j["read"]["iops"], "IOPS", p50_us=us(j, "read", 50),
             p99_us=us(j, "read", 99), mode="O_DIRECT" if direct else "buffered")


def ph_randwrite() -> None:
    path, size = bigfile()
    secs = n(8, 2)
    j, _ = fio(path, size, "--rw=randwrite", "--fsync=1", f"--runtime={secs}", "--time_based",
               "--randseed=21")
    emit("randwrite_fsync_qd1", j["write"]["iops"], "IOPS", fsync_p50_us=us(j, "sync", 50),
         fsync_p99_us=us(j, "sync", 99))
    # fixed count, wall clock, final fsync of every job included
    per = n(1000, 50)
    j, t = fio(path, size, "--rw=randwrite", "--numjobs=16", "--end_fsync=1",
               f"--io_size={per * 4096}", "--randseed=22")
    emit("randwrite_16_endfsync", j["write"]["total_ios"] / t, "IOPS", wall_s=round(t, 2))


def ph_small() -> None:
    N, D = n(3000, 30), 30
    data = os.urandom(4096)

    def name(root: str, i: int) -> str:
        return f"{root}/d{i % D:02d}/file-{i:05d}.dat"

    def fill(root: str, idx: Iterable[int]) -> None:
        create((name(root, i) for i in idx), data)

    def readall(root: str, idx: Iterable[int]) -> None:
        for i in idx:
            fd = os.open(name(root, i), os.O_RDONLY)
            if len(os.read(fd, 8192)) != 4096:
                raise RuntimeError("short read of " + name(root, i))
            os.close(fd)

    def stat_all(root: str) -> None:
        for i in range(N):
            os.stat(name(root, i))

    def go(fn: Callable[[], object]) -> float:
        return N / seconds(fn)

    one, eight = work("s1"), work("s8")
    for r in (one, eight):
        for d in range(D):
            os.makedirs(f"{r}/d{d:02d}")
    emit("create_1p", go(lambda: fill(one, range(N))), "files/s", n=N)
    emit("create_8p", N / together(8, lambda k: fill(eight, range(k, N, 8))), "files/s", n=N)
    make_cold()
    emit("stat_cold", go(lambda: stat_all(one)), "ops/s")
    emit("stat_warm", go(lambda: stat_all(one)), "ops/s")
    make_cold()
    emit("ls_lR_cold", N / timed(["ls", "-lR", one]), "files/s")
    emit("ls_lR_warm", N / timed(["ls", "-lR", one]), "files/s")
    make_cold()
    emit("read_small_cold", go(lambda: readall(one, range(N))), "files/s")
    emit("read_small_warm", go(lambda: readall(one, range(N))), "files/s")
    make_cold()
    emit("read_small_8p_cold", N / together(8, lambda k: readall(eight, range(k, N, 8))), "files/s")
    emit("rename_1p", go(lambda: each(lambda path: os.rename(path, path + ".r"), (name(one, i) for i in range(N)))), "ops/s")
    emit("unlink_1p", go(lambda: each(os.unlink, (name(one, i) + ".r" for i in range(N)))), "ops/s")
    emit("unlink_8p", N / together(8, lambda k: each(os.unlink, (name(eight, i) for i in range(k, N, 8)))), "ops/s")


def ph_append() -> None:
    count, line = n(1000, 20), b"a line of the application's own log " * 2
    with synced_log(work("log")) as append:
        t0 = time.perf_counter()
        lat = [seconds(append, b"%08d %s\n" % (i, line)) for i in range(count)]
        t = time.perf_counter() - t0
    lat.sort()
    emit("append_fsync", count / t, "ops/s", p50_us=round(pct(lat, 50) * 1e6, 1),
         p99_us=round(pct(lat, 99) * 1e6, 1))


def real_tree(limit: int) -> str:
    """A local copy of the first `limit` regular files of --tree (sorted walk)."""
    dst = os.path.join(A.scratch, f"tree{limit}")
    if not os.path.isdir(dst):
        gather(A.tree, limit, dst)
    return dst


def tree_stats(d: str) -> tuple[int, int]:
    c = b = 0
    for r, _, fs in os.walk(d):
        for f in fs:
            c += 1
            b += os.path.getsize(os.path.join(r, f))
    return c, b


def ph_tree() -> None:
    src = real_tree(n(4000, 40))
    c, b = tree_stats(src)
    dst = work("tree")
    emit("tree_cp_a", timed(["cp", "-a", src, dst]), "s", files=c, mb=round(b / 1e6, 1))
    make_cold()
    emit("tree_du_cold", timed(["du", "-s", dst]), "s")
    emit("tree_grep_r", timed(f"grep -r include_next '{dst}' | cat > /dev/null"), "s")
    emit("tree_tar", timed(f"tar cf - -C '{dst}' . | wc -c"), "s")
    if tree_stats(dst) != (c, b):
        raise RuntimeError("copied tree differs from its source")
    emit("tree_rm_rf", timed(["rm", "-rf", dst]), "s")


def ph_git() -> None:
    src, dst = real_tree(n(2000, 20)), work("repo")
    run(["cp", "-a", src, dst])
    env = dict(os.environ, GIT_CONFIG_GLOBAL="/dev/null", GIT_CONFIG_SYSTEM="/dev/null",
               GIT_AUTHOR_NAME="b", GIT_AUTHOR_EMAIL="b@b", GIT_COMMITTER_NAME="b",
               GIT_COMMITTER_EMAIL="b@b")
    g = ["git", "-c", "safe.directory=*", "-c", "gc.auto=0", "-C", dst]
    emit("git_init", timed(["git", "init", "-q", dst], env=env), "s")
    emit("git_add", timed(g + ["add", "-A"], env=env), "s")
    emit("git_commit", timed(g + ["commit", "-q", "-m", "x"], env=env), "s")
    emit("git_status", timed(g + ["status", "-s"], env=env), "s")
    make_cold()
    emit("git_status_cold", timed(g + ["status", "-s"], env=env), "s")
    run(["rm", "-rf", dst])


def ph_sqlite() -> None:
    count = n(300, 10)
    emit("sqlite_tx", count / sqlite_transactions(work("db.sqlite"), count), "tx/s", journal="delete")


def ph_large() -> None:
    N, d = n(100000, 80), work("large")
    os.mkdir(d)
    emit("large_create_8p", N / together(8, lambda k: create(f"{d}/file-{i:07d}" for i in range(k, N, 8))), "files/s", n=N)
    make_cold()
    emit("large_ls_cold", timed(["ls", "-f", d]), "s")
    make_cold()
    emit("large_rm_rf", timed(["rm", "-rf", d]), "s")


PHASES = {   # name: (function, limit in seconds, figures it must give)
    "seq": (ph_seq, 60, "seq_write seq_read_cold seq_read_warm"),
    "randread": (ph_randread, 45, "randread_qd1 randread_16"),
    "randwrite": (ph_randwrite, 60, "randwrite_fsync_qd1 randwrite_16_endfsync"),
    "small": (ph_small, 120, "create_1p create_8p stat_cold stat_warm ls_lR_cold ls_lR_warm "
              "read_small_cold read_small_warm read_small_8p_cold rename_1p unlink_1p unlink_8p"),
    "append": (ph_append, 30, "append_fsync"),
    "tree": (ph_tree, 120, "tree_cp_a tree_du_cold tree_grep_r tree_tar tree_rm_rf"),
    "git": (ph_git, 120, "git_init git_add git_commit git_status git_status_cold"),
    "sqlite": (ph_sqlite, 30, "sqlite_tx"),
    "large": (ph_large, 900, "large_create_8p large_ls_cold large_rm_rf"),   # one directory; only when asked for
}


# ------------------------------------------------------------------ driver
def show(rec: dict[str, Any]) -> None:
    v = rec["value"]
    v = f"{v:12.2f}" if isinstance(v, (int, float)) else f"{v:>12}"
    extra = "  ".join(f"{k}={x}" for k, x in rec.items() if k not in ("name", "value", "unit"))
    print(f"{rec['name']:<24}{v} {rec['unit']:<8} {extra}", flush=True)


def run_phase(name: str, results: dict[str, dict[str, Any]]) -> float:
    global OUT
    fn, limit, figures = PHASES[name]
    limit *= A.limit_factor
    r, w = os.pipe()
    pid = os.fork()
    if pid == 0:
        rc = 1
        try:
            os.setsid()
            os.close(r)
            OUT = w
            fn()
            rc = 0
        except BaseException as e:
            traceback.print_exc()
            os.write(w, (json.dumps({"error": f"{type(e).__name__}: {e}"[:300]}) + "\n").encode())
        finally:
            os._exit(rc)
    os.close(w)
    t0, buf, error, done = time.monotonic(), b"", None, False
    while not done:
        left = t0 + limit - time.monotonic()
        if left <= 0:
            error = "timed out"
            break
        if not select.select([r], [], [], left)[0]:
            continue
        chunk = os.read(r, 65536)
        done = not chunk
        buf += chunk
        *lines, buf = buf.split(b"\n")
        for line in lines:
            rec = json.loads(line)
            if "error" in rec:
                error = "error: " + rec["error"]
            else:
                results[rec["name"]] = rec
                show(rec)
    if error == "timed out":
        try:
            os.killpg(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
    for _ in range(100):                 # a call stuck inside the mount may not die at once
        if os.waitpid(pid, os.WNOHANG)[0]:
            break
        time.sleep(0.1)
    os.close(r)
    for f in figures.split():
        if f not in results:
            results[f] = {"name": f, "value": error or "missing", "unit": "", "limit_s": limit}
            show(results[f])
    return time.monotonic() - t0


def main() -> None:
    global A
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    ap.add_argument("--dir", required=True)
    ap.add_argument("--json", required=True)
    ap.add_argument("--label", default="")
    ap.add_argument("--phases", default=",".join(p for p in PHASES if p != "large"))
    ap.add_argument("--scale", type=float, default=1.0)
    ap.add_argument("--limit-factor", type=float, default=1.0, help="multiply every phase's limit")
    ap.add_argument("--drop-cmd", default="sync; echo 3 > /proc/sys/vm/drop_caches")
    ap.add_argument("--remount-cmd", default="")
    ap.add_argument("--tree", default="/usr/include")
    ap.add_argument("--keep", action="store_true", help="leave the files behind")
    A = ap.parse_args()
    A.dir = os.path.abspath(A.dir)
    A.json = os.path.abspath(A.json)
    A.work = os.path.join(A.dir, f"wl-{os.getpid()}")
    A.scratch = tempfile.mkdtemp(prefix="wl-src-")
    chosen = [p for p in A.phases.split(",") if p]
    for p in chosen:
        if p not in PHASES:
            sys.exit(f"unknown phase {p!r}; known: {', '.join(PHASES)}")
    os.makedirs(A.work)
    if any(p in ("tree", "git") for p in chosen):
        real_tree(n(4000, 40)), real_tree(n(2000, 20))
    os.chdir("/")
    results: dict[str, dict[str, Any]] = {}
    took: dict[str, float] = {}
    meta = {"label": A.label, "scale": A.scale, "started": time.strftime("%F %T"),
            "cpus": os.cpu_count(), "load_before": os.getloadavg()[0],
            "remount": bool(A.remount_cmd)}
    t0 = time.monotonic()

    def save() -> None:
        meta["total_s"] = round(time.monotonic() - t0, 1)
        with open(A.json + ".tmp", "w") as f:
            json.dump({"meta": meta, "phase_s": took, "results": results}, f, indent=1)
        os.replace(A.json + ".tmp", A.json)
    for p in chosen:
        took[p] = round(run_phase(p, results), 1)
        save()
    if not A.keep:
        try:
            t = time.perf_counter()
            subprocess.run(["rm", "-rf", A.work], timeout=60)
            meta["cleanup_s"] = round(time.perf_counter() - t, 2)
        except subprocess.TimeoutExpired:
            meta["cleanup_s"] = "timed out"
    subprocess.run(["rm", "-rf", A.scratch])
    save()
    print(f"total {meta['total_s']} s   " + "  ".join(f"{k}={v}" for k, v in took.items()))


if __name__ == "__main__":
    main()
