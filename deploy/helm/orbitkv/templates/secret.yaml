{{- if not .Values.auth.existingSecret }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace (include "orbitkv.name" .)).data | default dict -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "orbitkv.metadata" (list . "node" "") | nindent 2 }}
  annotations:
    # The volumes outlive the release, and so must their password.
    helm.sh/resource-policy: keep
data:
  {{- range list "password" "cluster-secret" "etcd-password" }}
  {{ . }}: {{ get $stored . | default (randAlphaNum 32 | b64enc) }}
  {{- end }}
{{- end }}
