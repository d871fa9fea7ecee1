"""The script in `one_file_coord.py`, for DBOS with its default SQLite database."""

import importlib
import sys
from typing import Any


def main() -> None:
    dbos: Any = importlib.import_module("dbos")
    dbos.DBOS(config={"name": "bench", "log_level": "ERROR"})

    def double(number: int) -> int:
        return 2 * number

    step = dbos.DBOS.step()(double)

    def work(number: int) -> int:
        for _ in range(3):
            number = step(number)
        return number

    workflow = dbos.DBOS.workflow()(work)
    dbos.DBOS.launch()
    with dbos.SetWorkflowID(sys.argv[1]):
        print(workflow(1), flush=True)
    sys.stdin.read()
    dbos.DBOS.destroy()


if __name__ == "__main__":
    main()
