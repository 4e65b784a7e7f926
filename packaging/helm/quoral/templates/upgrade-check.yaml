{{- /*
Tries a new image and new settings before Helm changes anything. Otherwise, a pod that cannot start stops the rollout,
and the other members get the same image or settings when they next restart.

There are two jobs, because Helm's error has only the name of the job that failed. A failed job stays for ten minutes,
so that its log can be read.

They do not run before a rollback. A failure there leaves the release pending, also after `helm upgrade --atomic`. The
next rollback then starts from the refused revision's manifest, and keeps any setting that only the running one has.
*/}}
{{- with $installed := include "quoral.installed" . | fromJson | dig "spec" "template" dict }}
{{- with $ }}
{{- $name := include "quoral.name" . }}
{{- $flags := include "quoral.flags" . | fromYamlArray }}
{{- $secret := include "quoral.secret" . }}
{{- $container := first $installed.spec.containers }}
{{- $before := list $container.image $container.args (dig "annotations" "checksum/settings" "" $installed.metadata) (first $installed.spec.volumes | dig "secret" "secretName" "") }}
{{- $after := list (include "quoral.image" . | fromYaml).image $flags (include "quoral.checksum" .) $secret }}
{{- /* A claim that the members already use is not mounted again, because it may allow only one node. */}}
{{- $newClaim := .Values.backup.claim }}
{{- range $installed.spec.volumes }}
  {{- if eq (dig "persistentVolumeClaim" "claimName" "" .) $newClaim }}
    {{- $newClaim = "" }}
  {{- end }}
{{- end }}
{{- if or $newClaim (ne (toJson $before) (toJson $after)) }}
{{- range $job := list "pull-image" "check-config" }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ printf "%s-%s" (trunc 50 $name) $job | quote }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: {{ ternary "1" "2" (eq $job "pull-image") | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 120
  ttlSecondsAfterFinished: 600
  template:
    {{- /* The members' labels would put this pod into their service, budget and anti-affinity. A sidecar would never exit. */}}
    metadata:
      labels: {sidecar.istio.io/inject: "false"}
      annotations: {linkerd.io/inject: disabled}
    spec:
      restartPolicy: Never
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      {{- /* The account may hold the registry's credentials. One that this upgrade creates does not exist yet. */}}
      {{- $account := .Values.serviceAccount | default dict }}
      {{- with ternary $account.name $installed.spec.serviceAccountName (not $account.create) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- include "quoral.pod" . | trim | nindent 6 }}
      containers:
        - name: {{ $job }}
          {{- include "quoral.image" . | nindent 10 }}
          securityContext:
            {{- include "quoral.override" (list "quoral.securityContext" .Values.securityContext) | nindent 12 }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: 500m, memory: 128Mi}
          {{- if eq $job "pull-image" }}
          command: [quorald, --version]
          {{- else }}
          command: [quoral-entrypoint, --check-config]
          args:
            {{- toYaml $flags | nindent 12 }}
          env:
            - {name: POD_NAME, value: {{ print $name "-0" | quote }}}
            - {name: POD_NAMESPACE, value: {{ quote .Release.Namespace }}}
            {{- /* Kubernetes expands $(NAME) here, but not in the members' ConfigMap. */}}
            {{- range $key, $value := include "quoral.settings" . | fromJson }}
            - {name: {{ $key }}, value: {{ replace "$" "$$" $value | quote }}}
            {{- end }}
          volumeMounts:
            {{- include "quoral.mounts" . | nindent 12 }}
      volumes:
        - name: {{ ternary "certificates" "secret" (not .Values.clusterSecret) }}
          secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
        - {name: data, emptyDir: {}}
        {{- if $newClaim }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ quote $newClaim }}}}
        {{- else if .Values.backup.claim }}
        - {name: backups, emptyDir: {}}
        {{- end }}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
          {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
