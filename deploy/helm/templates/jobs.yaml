{{- $cluster := include "highwater.name" . }}
{{- $v := .Values }}
{{- $goal := dict "nodes" (int $v.nodes) "restart" $v.upgrade.restart "timeoutSeconds" (int $v.upgrade.timeoutSeconds)
      "allTopics" (eq $v.growth.topics "all") "throttle" (int64 $v.growth.throttle) "controllerConfig" $v.controllers.config }}
{{- /* A quota on limits needs them in every pod. --reuse-values may bring no value jobs. */}}
{{- $resources := dict "requests" (dict "cpu" "10m" "memory" "64Mi") }}
{{- with (default dict $v.resources).limits }}{{ $_ := set $resources "limits" (pick . "cpu" "memory" "ephemeral-storage") }}{{ end }}
{{- $resources = default $resources (default dict $v.jobs).resources }}
{{- range $job, $hooks := dict "check" "pre-upgrade,pre-rollback" "finish" "post-install,post-upgrade,post-rollback" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $cluster }}-{{ $job }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # Both jobs can begin again at any point. Only their own verdict, status 1, is final.
  backoffLimit: 6
  podFailurePolicy:
    rules:
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
      - {action: FailJob, onExitCodes: {containerName: {{ $job }}, operator: In, values: [1]}}
  # This is for a job that gets no pod. Otherwise it gives up earlier, and says why.
  activeDeadlineSeconds: {{ add 600 (ternary (min $goal.timeoutSeconds 1000000000) 0 (eq $job "finish")) }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "highwater.labels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $job }}
        {{- with $v.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "highwater.pod" $ | nindent 6 }}
      serviceAccountName: {{ $cluster }}-{{ ternary "check" "jobs" (eq $job "check") }}
      restartPolicy: Never
      containers:
        - name: {{ $job }}
          {{- include "highwater.container" $ | nindent 10 }}
          command: [/opt/kafka/bin/highwater, kubernetes, {{ $job }}]
          resources: {{ toJson $resources }}
          env:
            - {name: JOB_UID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']"}}}
            - name: HIGHWATER_RELEASE
              value: {{ include "highwater.release" $ }}
            - name: HIGHWATER_GOAL
              value: {{ toJson $goal | replace "$" "$$" | quote }}
      {{- with include "highwater.secretMounts" $ }}
          volumeMounts: {{- nindent 12 . }}
      volumes: {{- include "highwater.secretVolumes" $ | nindent 8 }}
      {{- end }}
{{- end }}
