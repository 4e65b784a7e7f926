{{/*
Two things limit these templates. `helm upgrade --reuse-values` ignores this chart's values.yaml, so a value that an
earlier chart lacked may be missing. And `lookup` finds nothing under Argo CD or `helm template`, so neither the name nor
the authentication of a release may change silently without it.
*/}}

{{/* The StatefulSet of an installed release as JSON, or {}. Before 0.15.0, it had no component label. */}}
{{- define "quoral.installed" -}}
{{- $found := dict }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
  {{- $isOwned := eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name }}
  {{- $component := dig "labels" "app.kubernetes.io/component" $.Chart.Name .metadata }}
  {{- if and $isOwned (eq $component $.Chart.Name) (eq (first .spec.template.spec.containers).name "quoral") }}
    {{- $found = . }}
  {{- end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/*
The name of all objects, which is also their selector. It is the release's name, unless that may be taken: by another
alias of this chart, or by a parent from `helm create` whose name it contains. A parent named quoral is only a wrapper.
*/}}
{{- define "quoral.name" -}}
{{- $isTaken := false }}
{{- range splitList "/charts/" .Template.BasePath | initial }}
  {{- $isTaken = or $isTaken (ne $.Chart.Name "quoral") (and (ne . "quoral") (contains . $.Release.Name)) }}
{{- end }}
{{- if .Values.fullnameOverride }}
  {{- .Values.fullnameOverride }}
{{- else if .Values.nameOverride }}
  {{- .Release.Name }}-{{ .Values.nameOverride }}
{{- else if not $isTaken }}
  {{- .Release.Name }}
{{- else if .Values.clusterSecret }}
  {{- .Release.Name }}-{{ kebabcase .Chart.Name }}
{{- else }}
  {{- $error := printf "set %s.clusterSecret. To use certificate files instead, set %[1]s.fullnameOverride, which must be %s if the release was installed with a chart before 0.15.0" .Chart.Name .Release.Name }}
  {{- include "quoral.installed" . | fromJson | dig "metadata" "name" "" | required $error }}
{{- end }}
{{- end }}

{{- define "quoral.secret" -}}
{{- coalesce .Values.clusterSecret .Values.secret (print (include "quoral.name" .) "-certificates") }}
{{- end }}

{{/* A scalar as text. Helm reads numbers as floats, and would print large ones with an exponent. */}}
{{- define "quoral.text" -}}
{{- ternary . (toJson .) (kindIs "string" .) }}
{{- end }}

{{/* The server's variables, as a JSON object of strings. */}}
{{- define "quoral.settings" -}}
{{- $settings := deepCopy (.Values.settings | default dict) }}
{{- if eq (toString $settings.QUORAL_AUTO_COMPACTION_RETENTION) "default" }}
  {{- $_ := set $settings "QUORAL_AUTO_COMPACTION_RETENTION" "1h" }}
  {{- if not (hasKey $settings "QUORAL_COMPACT_WHEN_FULL") }}
    {{- $_ := set $settings "QUORAL_COMPACT_WHEN_FULL" true }}
  {{- end }}
{{- end }}
{{- range $key, $value := $settings }}
  {{- $_ := set $settings $key (include "quoral.text" $value) }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{- define "quoral.checksum" -}}
{{- toYaml .Values.settings | sha256sum | trunc 16 }}
{{- end }}

{{/* The --join flag, which lists the founders' host names. */}}
{{- define "quoral.join" -}}
{{- $name := include "quoral.name" . }}
{{- $hosts := list }}
{{- range until (int .Values.founders) }}
  {{- $hosts = append $hosts (printf "%s-%d.%s" $name . $name) }}
{{- end -}}
--join={{ join "," $hosts }}
{{- end }}

{{/* The server's flags, as a YAML list. */}}
{{- define "quoral.flags" -}}
{{- $name := include "quoral.name" . }}
{{- $pod := print "$(POD_NAME)." $name }}
{{- $domain := print ".$(POD_NAMESPACE).svc." (.Values.clusterDomain | default "cluster.local") }}
- --name=$(POD_NAME)
- {{ include "quoral.join" . }}
- --data-dir=/var/lib/quoral/data
- --initial-advertise-peer-urls=https://{{ $pod }}:2380
- --advertise-client-urls=https://{{ $pod }}{{ if or .Values.clusterSecret .Values.clusterDomain }}{{ $domain }}{{ end }}:2379
{{- if .Values.clusterSecret }}
  {{- $names := .Values.extraNames | default list }}
  {{- range list "" ".$(POD_NAMESPACE)" ".$(POD_NAMESPACE).svc" $domain }}
    {{- $names = concat $names (list (print $name .) (print $pod .)) }}
  {{- end }}
- --secret=/secret/cluster.secret
- {{ print "--extra-names=" (join "," $names) | quote }}
- --listen-metrics-urls=http://0.0.0.0:2383
{{- else }}
- --listen-client-urls=https://0.0.0.0:2379
- --cert-file=/certificates/member.crt
- --key-file=/certificates/member.key
- --trusted-ca-file=/certificates/ca.crt
- --client-cert-auth # the client certificate identifies the user
- --listen-peer-urls=https://0.0.0.0:2380
- --peer-cert-file=/certificates/member.crt
- --peer-key-file=/certificates/member.key
- --peer-trusted-ca-file=/certificates/ca.crt
- --peer-cert-allowed-hostname=member.quoral
- --peer-skip-client-san-verification # a pod's address changes
- --listen-metrics-urls=http://0.0.0.0:2381
- --listen-publish-urls=tcp://0.0.0.0:2382
- --listen-native-urls=tcp://0.0.0.0:2383
- --native-curve-secret-key=/certificates/native_secret
- --native-curve-allowed-keys=/certificates/native-clients.keys
{{- end }}
{{- if .Values.backup.claim }}
- --backup-dir=/backups
- --backup-interval={{ .Values.backup.interval }}
- --backup-keep={{ int .Values.backup.keep }}
{{- end }}
{{- end }}

{{/* No public registry has the image. Values without clusterSecret may rely on the former default, `quoral`. */}}
{{- define "quoral.image" -}}
{{- $registry := (.Values.global).imageRegistry }}
{{- $image := .Values.image | default dict }}
{{- $policy := "IfNotPresent" }}
{{- if not (or $image $registry .Values.clusterSecret) }}
  {{- $image = "quoral" }}
{{- else if kindIs "map" $image }}
  {{- $policy = $image.pullPolicy | default $policy }}
  {{- $repository := $image.repository | default (and $registry "quoral") | required "set image or image.repository to the Quoral image in your registry" }}
  {{- $tag := include "quoral.text" ($image.tag | default (ternary .Chart.AppVersion "" (not $image.digest))) }}
  {{- $image = list (list $repository $tag | compact | join ":") $image.digest | compact | join "@" }}
{{- end }}
{{- if and $registry (not (regexMatch "^(localhost|[^/]*[.:][^/]*)/" $image)) }}
  {{- $image = print (trimSuffix "/" $registry) "/" $image }}
{{- end -}}
image: {{ quote $image }}
imagePullPolicy: {{ $policy }}
{{- end }}

{{/*
Without a memory limit, a member sizes itself from the whole node. A release that has none stays that way. If `lookup`
cannot reach the cluster, only clusterSecret shows that the values are not those of an earlier release.
*/}}
{{- define "quoral.resources" -}}
{{- $resources := .Values.resources | default dict | deepCopy }}
{{- $installed := include "quoral.installed" . | fromJson | dig "spec" "template" "spec" "containers" list | first }}
{{- $isNew := and (not $installed) (or .Values.clusterSecret (lookup "apps/v1" "StatefulSet" .Release.Namespace "")) }}
{{- if or $isNew (dig "resources" "limits" "memory" "" ($installed | default dict)) }}
  {{- $request := include "quoral.text" (($resources.requests).memory | default 0) }}
  {{- $unit := regexFind "[A-Za-z]*$" $request }}
  {{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
  {{- $isLarger := gt (mulf (trimSuffix $unit $request) (get $units $unit)) 0x1p31 }}
  {{- $resources = merge $resources (dict "limits" (dict "memory" (ternary $request "2Gi" $isLarger))) }}
{{- end }}
{{- toYaml $resources }}
{{- end }}

{{- define "quoral.affinity" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- if .Values.onePerNode }}
  {{- $selector := dict "matchLabels" (dict "app.kubernetes.io/name" (include "quoral.name" .)) }}
  {{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
  {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
  {{- $rules := append (dig "podAntiAffinity" $key list $affinity) $rule }}
  {{- $affinity = mergeOverwrite $affinity (dict "podAntiAffinity" (dict $key $rules)) }}
{{- end }}
{{- toYaml $affinity }}
{{- end }}

{{/* The fields that the members' pods share with those that check an upgrade. */}}
{{- define "quoral.pod" -}}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with concat (.Values.imagePullSecrets | default list) ((.Values.global).imagePullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - {{ ternary (dict "name" .) . (kindIs "string" .) | toJson }}
  {{- end }}
{{- end }}
enableServiceLinks: false # their variables also start with QUORAL_, and would be read as settings
securityContext:
  {{- include "quoral.override" (list "quoral.podSecurityContext" .Values.podSecurityContext) | nindent 2 }}
{{- end }}

{{- define "quoral.mounts" -}}
- {name: data, mountPath: /var/lib/quoral}
{{- if .Values.clusterSecret }}
- {name: secret, mountPath: /secret, readOnly: true}
{{- else }}
- {name: certificates, mountPath: /certificates, readOnly: true}
{{- end }}
{{- if .Values.backup.claim }}
- {name: backups, mountPath: /backups}
{{- end }}
{{- range .Values.volumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* Takes the name of a template with defaults, and the fields that replace them, even with false or 0. */}}
{{- define "quoral.override" -}}
{{- $fields := include (first .) dict | fromYaml }}
{{- range $key, $value := last . }}
  {{- $fields = set $fields $key $value }}
{{- end }}
{{- toYaml $fields }}
{{- end }}

{{- define "quoral.podSecurityContext" -}}
runAsNonRoot: true
runAsUser: 2379
runAsGroup: 2379
fsGroup: 2379
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "quoral.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- define "quoral.startupProbe" -}}
httpGet: {path: /livez, port: metrics}
periodSeconds: 2
timeoutSeconds: 15
failureThreshold: 300
{{- end }}

{{- define "quoral.livenessProbe" -}}
httpGet: {path: /livez, port: metrics}
timeoutSeconds: 15
failureThreshold: 8
{{- end }}

{{- /* `quoralctl migrate` must reach the members through the Service while they copy etcd. */}}
{{- define "quoral.readinessProbe" -}}
httpGet: {path: "/readyz?exclude=migration", port: metrics}
periodSeconds: 5
timeoutSeconds: 5
{{- end }}
