#!/bin/bash
# Strimzi's readiness probe. It asks without wget, which would obey the pod's proxy settings.
set -e
exec 3<>/dev/tcp/127.0.0.1/8080
printf 'GET /v1/ready/ HTTP/1.0\r\n\r\n' >&3
read -r _ status _ <&3
[ "$status" = 204 ] || { tail -n 1 <&3; exit 1; }
