# Pods and jobs record the cluster's id here, and how far growth is complete. It must have no data in
# the chart, or an upgrade would overwrite theirs.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" . }}-state
  labels: {{- include "highwater.labels" . | nindent 4 }}
