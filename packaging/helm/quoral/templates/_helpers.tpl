{{/* The --join flag, which lists the founders' host names. */}}
{{- define "quoral.join" -}}
{{- $hosts := list }}
{{- range until (int .Values.founders) }}
{{- $hosts = append $hosts (printf "%s-%d.%s" $.Release.Name . $.Release.Name) }}
{{- end -}}
--join={{ join "," $hosts }}
{{- end }}

{{/* The rules that values.schema.json cannot express. */}}
{{- define "quoral.check" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" .Release.Name) }}
{{- fail "the release name is used as a host name: it must start with a letter, contain no dot, and have at most 52 characters" }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.founders) }}
{{- fail (printf "replicas (%d) must be at least founders (%d): only read replicas can be scaled down, and a smaller cluster needs fewer founders at installation" (int .Values.replicas) (int .Values.founders)) }}
{{- end }}
{{- if and (not .Values.backup.claim) (or (ne .Values.backup.interval "24h") (ne (int .Values.backup.keep) 7)) }}
{{- fail "backup.interval and backup.keep have no effect without backup.claim" }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- range (first .spec.template.spec.containers).args }}
{{- if and (hasPrefix "--join=" .) (ne . (include "quoral.join" $)) }}
{{- fail (printf "founders cannot be changed: this cluster was installed with founders=%d" (len (splitList "," .))) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
