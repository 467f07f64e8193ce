"""The entry point of local mode's main process, the supervisor. It speeds up the imports, and runs the supervisor."""

import sys

from borealis_engine.service.startup import program_imports

if __name__ == "__main__":
    with program_imports():
        from borealis_local import supervisor
    sys.exit(supervisor.main())
