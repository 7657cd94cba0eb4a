"""Runs the jobs, and prints their table with the worst first."""

import argparse
import random
import re
import sys
import time

from harness import folder

from . import commands, deployments, idle, programs, services
from .cluster import Cluster
from .job import Cost, Job

GROWTH_MAX = 12
# A job without a mark is ranked as if it had this one.
USUAL_MARK = 3
# A process takes some milliseconds to start, so smaller costs say nothing about growth.
CPU_MIN = 0.005


def row(job: Job, small: Cost, large: Cost, baseline: Cost | None) -> tuple[float, str]:
    """Returns how far the job is from its marks, and its line."""
    growth = large.cpu / max(small.cpu, CPU_MIN)
    ratio = large.cpu / baseline.cpu if baseline else 0
    cells = [job.name, job.interface, f"{10 * job.size:,} {job.unit}", f"{large.cpu:.3g}"]
    cells += [f"{growth:.1f}", str(large.megabytes), job.baseline.name if job.baseline else ""]
    cells += [f"{ratio:.2f}" if baseline else "", f"{job.mark:g}" if job.mark else ""]
    return max(growth / GROWTH_MAX, ratio / (job.mark or USUAL_MARK)), f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser("cargo xtask bench --wide")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--only", default="", help="a pattern for the jobs' names and interfaces")
    options = parser.parse_args()
    began, rows = time.monotonic(), []

    with folder() as place:
        cluster = Cluster(place, options.seed)
        jobs = [*commands.jobs(cluster), *services.jobs(cluster), *programs.jobs(cluster)]
        jobs += [*deployments.jobs(), *idle.jobs()]
        for job in jobs:
            if re.search(options.only, f"{job.name} {job.interface}"):
                small, large = job.cost(job.size), job.cost(10 * job.size)
                baseline = job.baseline.cost(10 * job.size) if job.baseline else None
                rows.append(row(job, small, large, baseline))
                print(f"{time.monotonic() - began:4.0f} s {rows[-1][1]}", file=sys.stderr, flush=True)

    print(f"\nSeed {options.seed}, {time.monotonic() - began:.0f} s\n")
    print("| job | through | size | CPU-s | growth | peak MB | baseline | ratio | mark |")
    print("|---|---|---:|---:|---:|---:|---|---:|---:|")
    print("\n".join(line for _, line in sorted(rows, reverse=True)))


main()
