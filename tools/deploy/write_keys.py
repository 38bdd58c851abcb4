"""Writes new keys to the map `load` through `mosaik http`, until it is killed.

Prints each acknowledged key to standard output, and each failure to standard error.
"""

import http.client
import itertools
import json
import os
import sys
import threading
import time

WRITERS = 4
PAUSE_SECONDS = 0.1

with open(sys.argv[1]) as token:
    HEADERS = {"Authorization": "Bearer " + token.read().strip()}


def write_keys(first):
    server = http.client.HTTPConnection("127.0.0.1", 4480, timeout=60)
    for key in itertools.count(first, WRITERS):
        try:
            server.request("POST", "/v1/load/put", json.dumps({"key": str(key), "value": key}), HEADERS)
            response = server.getresponse()
            body = response.read()
            if response.status != 200:
                raise OSError(f"{response.status} {body.decode().strip()}")
            # One system call for each line keeps the threads' lines apart.
            os.write(1, f"{key}\n".encode())
        except (OSError, http.client.HTTPException) as error:
            os.write(2, f"{time.strftime('%T')} {key}: {error}\n".encode())
            server.close()
        time.sleep(PAUSE_SECONDS)


for writer in range(WRITERS):
    threading.Thread(target=write_keys, args=(writer,)).start()
