"""Forks children after the parent has used the client: python children.py NAMESPACE HOW BEFORE"""

import concurrent.futures
import multiprocessing
import os
import sys

import sluice
from intervals import work

CHILDREN = 4
JOBS_PER_CHILD = 3


def job(_: int) -> None:
    """The job that each child runs several times."""
    work("gpu")
    work("deploy")


def forks() -> None:
    """Forks with `os.fork`. A failing child exits with a non-zero code."""
    children = []
    for _ in range(CHILDREN):
        if (child := os.fork()) == 0:
            code = 1
            try:
                for number in range(JOBS_PER_CHILD):
                    job(number)
                sluice.client().close()
                code = 0
            finally:
                os._exit(code)
        children.append(child)
    codes = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in children]
    assert codes == [0] * CHILDREN, codes


def executor() -> None:
    """Forks with a `concurrent.futures` process pool."""
    with concurrent.futures.ProcessPoolExecutor(CHILDREN, multiprocessing.get_context("fork")) as pool:
        list(pool.map(job, range(CHILDREN * JOBS_PER_CHILD)))


def pool() -> None:
    """Forks with a `multiprocessing` pool, and shuts it down as documented."""
    pool = multiprocessing.get_context("fork").Pool(CHILDREN)
    pool.map(job, range(CHILDREN * JOBS_PER_CHILD), chunksize=1)
    pool.close()
    pool.join()


def main(namespace: str, how: str, before: str) -> None:
    """Optionally uses the client in the parent, then runs the children."""
    sluice.use(sluice.Client(namespace=namespace, lease=15, timeout=60))
    if before == "look":
        sluice.look("gpu")
    elif before == "hold":
        for _ in range(3):  # from the second acquisition on, the client briefly pools the claim
            job(0)
    {"forks": forks, "executor": executor, "pool": pool}[how]()


if __name__ == "__main__":
    main(*sys.argv[1:])
