{{- $cluster := include "highwater.name" . }}
# Gives each pod its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $cluster }}-nodes
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {highwater/cluster: {{ $cluster }}, highwater/node: "true"}
  ports:
    - {name: internal, port: 9091}
    - {name: client, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9404}
---
# The clients' bootstrap server.
apiVersion: v1
kind: Service
metadata:
  name: {{ $cluster }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  selector: {highwater/cluster: {{ $cluster }}, app.kubernetes.io/component: broker}
  ports:
    - {name: client, port: 9092}
{{- $external := .Values.external }}
{{- if $external.type }}
{{- range $id := until (int .Values.nodes) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $cluster }}-{{ $id }}-external
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations: {{ toJson $external.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true # a broker gets leaders before its probe notices
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {statefulset.kubernetes.io/pod-name: {{ $cluster }}-{{ $id }}}
  ports:
    - name: external
      port: 9094
      {{- with $external.firstNodePort }}
      nodePort: {{ add . $id }}
      {{- end }}
{{- end }}
{{- end }}
