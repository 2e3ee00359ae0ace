"""The Python client of gaps.py. It calls the named function of the package for each list of arguments in its input."""
import json
import sys
from pathlib import Path

import psycopg

sys.path.insert(0, str(Path(__file__).parent / "python"))
function = getattr(__import__("qlog_pg"), sys.argv[1])
with psycopg.connect(autocommit=True, user="app", prepare_threshold=None) as db:
    print(len([function(db, *arguments) for arguments in json.load(sys.stdin)]))
