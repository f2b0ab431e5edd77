{{- if .Values.backup.target }}
{{- $name := include "orbitkv.name" . }}
{{- $ports := include "orbitkv.clientPorts" . | fromYaml }}
{{- $login := "" }}
{{- with .Values.backup.user }}{{ $login = printf "%s@" (urlquery .) }}{{ end }}
{{- $url := printf "redis://%s%s.%s.svc:7379" $login $name .Release.Namespace }}
{{- $files := dict }}
{{- if not $ports.redis }}
{{- $url = printf "rediss://%s%s.%s.svc:%v" $login $name .Release.Namespace (get $ports "redis-tls") }}
{{- $tls := .Values.backup.tls | default dict }}
{{- $redis := .Values.config.redis }}
{{- with $tls.caFile | default $redis.tls_ca_cert_file }}{{ $_ := set $files "NODE_EXTRA_CA_CERTS" . }}{{ end }}
{{- if not (has (toString $redis.tls_auth_clients) (list "no" "false")) }}
{{- $_ := set $files "ORBIT_CLIENT_CERT_FILE" ($tls.certFile | default $redis.tls_cert_file) }}
{{- $_ := set $files "ORBIT_CLIENT_KEY_FILE" ($tls.keyFile | default $redis.tls_key_file) }}
{{- end }}
{{- end }}

{{- $mounts := list }}
{{- $volumes := list }}
{{- with .Values.filesSecret }}
{{- $mounts = append $mounts (dict "name" "secrets" "mountPath" "/etc/orbit/secrets" "readOnly" true) }}
{{- $volumes = append $volumes (dict "name" "secrets" "secret" (dict "secretName" .)) }}
{{- end }}
{{- with .Values.filesConfigMap }}
{{- $mounts = append $mounts (dict "name" "files" "mountPath" "/etc/orbit/files" "readOnly" true) }}
{{- $volumes = append $volumes (dict "name" "files" "configMap" (dict "name" .)) }}
{{- end }}
{{- /* An extra volume may be tied to a machine, so the job takes only those that hold its certificates. */}}
{{- range $mount := .Values.extraVolumeMounts }}
{{- range $volume := $.Values.extraVolumes }}
{{- range $file := $files }}
{{- if and (eq $mount.name $volume.name) (hasPrefix (print (clean $mount.mountPath) "/") (print $file "/")) }}
{{- $mounts = append $mounts $mount }}
{{- $volumes = append $volumes $volume }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
# The nodes copy their logs continuously. This job sets the time of the full backup.
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "orbitkv.metadata" (list . "backup" "-backup") | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 86400
      template:
        metadata:
          labels:
            {{- include "orbitkv.labels" (list . "backup") | nindent 12 }}
        spec:
          restartPolicy: Never
          {{- include "orbitkv.podDefaults" . | nindent 10 }}
          containers:
            - name: backup
              command: [orbit, backup, --full, --url, {{ quote $url }}]
              {{- include "orbitkv.image" . | nindent 14 }}
              resources: { requests: { cpu: 50m, memory: 128Mi }, limits: { memory: 256Mi } }
              env:
                # Images before 0.7.0 refuse their 0.0.0.0 without a server password, even in a command that does not listen.
                - { name: ORBIT_REDIS_HOST, value: 127.0.0.1 }
                - { name: ORBIT_REDIS_PASSWORD, valueFrom: { secretKeyRef: { name: {{ include "orbitkv.secret" . }}, key: password } } }
                {{- range $variable, $file := $files }}
                - { name: {{ $variable }}, value: {{ quote $file }} }
                {{- end }}
              {{- with .Values.envSecret }}
              envFrom: [{ secretRef: { name: {{ . }} } }]
              {{- end }}
              volumeMounts: {{ uniq $mounts | toJson }}
          volumes: {{ uniq $volumes | toJson }}
{{- end }}
