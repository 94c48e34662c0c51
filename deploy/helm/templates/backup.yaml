{{- /* The pod of a backup command. It takes top, component, args, the secret for S3, and for the run its account's annotations. */}}
{{- define "highwater.backupPod" -}}
{{- $v := .top.Values }}
{{- $b := $v.backup }}
{{- $isRun := eq .component "backup" }}
{{- $args := concat .args (list "--store" $b.store) }}
{{- $secrets := dict }}
{{- with $b.region }}{{ $args = concat $args (list "--s3-region" .) }}{{ end }}
{{- with $b.endpoint }}{{ $args = concat $args (list "--s3-endpoint" .) }}{{ end }}
{{- with $b.caSecret }}
{{- $_ := set $secrets "store" . }}
{{- $args = concat $args (list "--s3-ca-file" "/etc/highwater-store/ca.crt") }}
{{- end }}
{{- with $b.keySecret }}
{{- $_ := set $secrets "key" . }}
{{- $args = concat $args (list "--encryption-key-file" "/etc/highwater-key/key") }}
{{- end }}
{{- if and $isRun $b.clientSecret }}
{{- $_ := set $secrets "client" $b.clientSecret }}
{{- $args = concat $args (list "--command-config" "/etc/highwater-client/client.properties") }}
{{- end }}
{{- /* The nodes' store, credentials and memory are not the backup's. Its own variables win. */}}
{{- $own := default list $b.extraEnv }}
{{- $ownNames := list }}
{{- range $own }}{{ $ownNames = append $ownNames .name }}{{ end }}
{{- $env := list }}
{{- range $v.extraEnv }}
{{- $ofNodes := or (regexMatch "^(AWS_|GOMEMLIMIT$)" .name) ((.valueFrom).resourceFieldRef).containerName }}
{{- if not (or $ofNodes (has .name $ownNames)) }}{{ $env = append $env . }}{{ end }}
{{- end }}
{{- $env = concat $env $own }}
{{- if and .secret (or (has "AWS_ACCESS_KEY_ID" $ownNames) (has "AWS_SECRET_ACCESS_KEY" $ownNames)) }}
{{- fail "backup.extraEnv sets a key for AWS, and so does backup.secret or backup.expire.secret; keep one" }}
{{- end }}
{{- with $secret := .secret }}
{{- range $key := list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
{{- $env = append $env (dict "name" $key "valueFrom" (dict "secretKeyRef" (dict "name" $secret "key" $key))) }}
{{- end }}
{{- end }}
{{- /* An expiry gets no podAnnotations: they may add a sidecar, with which a job never ends. */}}
{{- $annotations := dict }}
{{- if $isRun }}
{{- range $key, $value := $v.podAnnotations }}
{{- /* Kubernetes refuses an annotation for a container that the pod doesn't have. */}}
{{- if not (hasPrefix "container." $key) }}{{ $_ := set $annotations $key $value }}{{ end }}
{{- end }}
{{- /* A pod reads its secrets and gets its role once. With these, a change replaces it. */}}
{{- range $kind, $secret := merge (dict "s3" .secret) $secrets }}
{{- with $secret }}
{{- $version := lookup "v1" "Secret" $.top.Release.Namespace . | dig "metadata" "resourceVersion" "" }}
{{- $_ := set $annotations (printf "highwater/%s-version" $kind) $version }}
{{- end }}
{{- end }}
{{- with .account }}{{ $_ := set $annotations "highwater/serviceAccount-version" (toJson . | sha256sum) }}{{ end }}
{{- if $v.metrics.annotations }}
{{- $annotations = mergeOverwrite $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9406") }}
{{- end }}
{{- end -}}
metadata:
  labels:
    {{- include "highwater.labels" .top | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
    {{- with $v.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with $annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "highwater.pod" .top | nindent 2 }}
  serviceAccountName: {{ include "highwater.name" .top }}-{{ .component }}
  automountServiceAccountToken: false
  restartPolicy: {{ ternary "Always" "Never" $isRun }}
  containers:
    - name: {{ .component }}
      {{- include "highwater.container" .top | nindent 6 }}
      command: [/opt/kafka/bin/highwater, backup]
      args: {{ toJson $args | replace "$" "$$" }}
      resources: {{ default (dict "requests" (dict "cpu" "100m" "memory" "256Mi")) $b.resources | toJson }}
      {{- with $env }}
      env: {{ toJson . }}
      {{- end }}
      {{- if $isRun }}
      ports:
        - {name: metrics, containerPort: 9406}
      {{- end }}
  {{- if $secrets }}
      volumeMounts:
        {{- range $name, $_ := $secrets }}
        - {name: {{ $name }}, mountPath: /etc/highwater-{{ $name }}, readOnly: true}
        {{- end }}
  volumes:
    {{- range $name, $secret := $secrets }}
    - {name: {{ $name }}, secret: {secretName: {{ quote $secret }}}}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* --reuse-values may bring no value backup, or only a part of it. */}}
{{- $b := default dict .Values.backup }}
{{- $expire := default dict $b.expire }}
{{- if $b.store }}
{{- if not (or $b.region $b.endpoint) }}
{{- fail "backup.store needs backup.region, or backup.endpoint for a server other than AWS" }}
{{- end }}
{{- if and (or .Values.tls.secret .Values.sasl.secret) (not $b.clientSecret) }}
{{- fail "with TLS or SASL, the backup needs backup.clientSecret, a secret with client.properties" }}
{{- end }}
{{- $cluster := include "highwater.name" . }}
{{- $selector := dict "matchLabels" (dict "highwater/cluster" $cluster "app.kubernetes.io/component" "backup") | toJson }}
{{- $accounts := dict "backup" $b.serviceAccountAnnotations }}
{{- if $expire.keep }}{{ $_ := set $accounts "expire" (default $b.serviceAccountAnnotations $expire.serviceAccountAnnotations) }}{{ end }}
{{- range $name, $annotations := $accounts }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $cluster }}-{{ $name }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations: {{ default dict $annotations | toJson }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $cluster }}-backup
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  replicas: 1
  strategy: {type: Recreate} # two runs would copy the same records twice
  selector: {{ $selector }}
  {{- $brokers := printf "%s.%s.svc.%s:9092" $cluster .Release.Namespace .Values.clusterDomain }}
  {{- $args := concat (list "run" "--bootstrap-server" $brokers "--metrics-listener" ":9406") (default list $b.extraArgs) }}
  template: {{- include "highwater.backupPod" (dict "top" . "component" "backup" "args" $args "secret" $b.secret "account" $accounts.backup) | nindent 4 }}
{{- if $expire.keep }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $cluster }}-expire
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  schedule: {{ default "@daily" $expire.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      {{- $pod := dict "top" . "component" "expire" "args" (concat (list "expire" "--keep" $expire.keep) (default list $expire.extraArgs)) "secret" (default $b.secret $expire.secret) }}
      template: {{- include "highwater.backupPod" $pod | nindent 8 }}
{{- end }}
{{- if .Values.metrics.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $cluster }}-backup
  labels:
    {{- include "highwater.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector: {{ $selector }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
{{- end }}
