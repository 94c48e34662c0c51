{{- $cluster := include "highwater.name" . }}
{{- $pods := list }}
{{- $services := list }}
{{- range $id := until (int .Values.nodes) }}
{{- $pods = append $pods (printf "%s-%d" $cluster $id) }}
{{- $services = append $services (printf "%s-%d-external" $cluster $id) }}
{{- end }}
{{- if .Values.controllers.separate }}
{{- range $id := until (int .Values.controllers.count) }}
{{- $pods = append $pods (printf "%s-controller-%d" $cluster $id) }}
{{- end }}
{{- end }}
{{- range $account := list $cluster (print $cluster "-jobs") (print $cluster "-check") }}
{{- /* Argo CD runs check before the first installation too, so its account is a hook as well. */}}
{{- $hook := dict }}
{{- if eq $account (print $cluster "-check") }}
{{- $hook = dict "helm.sh/hook" "pre-upgrade,pre-rollback" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  {{- with eq $account $cluster | ternary ($.Values.serviceAccount).annotations $hook }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $account }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  {{- with $hook }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $cluster }}-state], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $cluster }}, {{ $cluster }}-controller], verbs: [get]}
  {{- if ne $account $cluster }}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  {{- if not $hook }}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [delete]}
  {{- end }}
  {{- else if $.Values.external.type }}
  - {apiGroups: [""], resources: [services], resourceNames: {{ toJson $services }}, verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $account }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  {{- with $hook }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
{{- if .Values.racks.enabled }}
{{- $name := printf "%s.%s" $cluster .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $cluster }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
