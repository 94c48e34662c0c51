{{- $cluster := include "highwater.name" . }}
{{- $v := .Values }}
{{- $goal := dict "nodes" (int $v.nodes) "restart" $v.upgrade.restart "timeoutSeconds" (int $v.upgrade.timeoutSeconds)
      "allTopics" (eq $v.growth.topics "all") "throttle" (int64 $v.growth.throttle) "controllerConfig" $v.controllers.config }}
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
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "highwater.labels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $job }}
        {{- with $v.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "highwater.pod" $ | nindent 6 }}
      serviceAccountName: {{ $cluster }}-jobs
      restartPolicy: Never
      containers:
        - name: {{ $job }}
          {{- include "highwater.container" $ | nindent 10 }}
          command: [/opt/kafka/bin/highwater, kubernetes, {{ $job }}]
          resources: {requests: {cpu: 10m, memory: 64Mi}}
          env:
            - name: HIGHWATER_RELEASE
              value: {{ include "highwater.release" $ }}
            - name: HIGHWATER_GOAL
              value: {{ toJson $goal | replace "$" "$$" | quote }}
      {{- with include "highwater.secretMounts" $ }}
          volumeMounts: {{- nindent 12 . }}
      volumes: {{- include "highwater.secretVolumes" $ | nindent 8 }}
      {{- end }}
{{- end }}
