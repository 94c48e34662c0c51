#!/bin/bash
# entrypoint.sh COMMAND…: prepares the node if the command starts it.
set -e
[[ "$*" != */run.sh* ]] || /opt/bitnami/scripts/kafka/setup.sh
exec "$@"
