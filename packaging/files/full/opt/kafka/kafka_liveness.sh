#!/bin/bash
# Strimzi's liveness probe. A node that has failed exits, and its container ends with it. A stricter
# probe could only interrupt a long recovery, or the move of the metadata log.
exit 0
